//! A run in which three processors turn each record into a result by `finish`, while they and their
//! gateways are killed and paused.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_gateway::GatewayHandle;
use thalweg_metadata_core::Image;
use thalweg_metadata_feed::Feed;
use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_proto::consumer::v1::subscribe_request::Message;
use thalweg_proto::consumer::v1::subscribe_response::Message as Told;
use thalweg_rpc::{Error, Server, ServerHandle};
use thalweg_telemetry::Registry;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Status;
use tonic::transport::Channel;

use super::coordinator::Coordinator;
use super::report::{Event, Report, Rule};
use super::run::{connect, serve};
use super::world::{Dice, Outage, PARTITIONS_MAX, STEP_TIME, SharedWorld, TOPICS, World};

pub(super) const GROUP: &str = "processors";

const STEPS: usize = 900;
/// A killed gateway's members keep their partitions until their sessions end.
const CALM_STEPS_MAX: usize = 1_500;

/// A processor with a gateway of its own.
struct Copy {
    outage: Outage,
    gateway: (GatewayHandle, ServerHandle),
    channel: Channel,
    /// Survives a gateway's death, but not the processor's.
    member_id: Arc<Mutex<String>>,
    task: JoinHandle<()>,
}

pub(super) async fn run(seed: u64) -> Report {
    let (feed, publisher) = Feed::manual(Image::default());
    let world = Arc::new(Mutex::new(World::new(seed, publisher)));
    let (coordinator, dice) =
        (Arc::new(Coordinator::new(world.clone())), world.lock().dice.split());
    let start = async |member_id: Arc<Mutex<String>>| {
        let outage = Outage::default();
        let parts = (feed.clone(), &Registry::new(), outage.clone());
        let gateway = serve(&world, &coordinator, parts, Default::default()).await;
        let (server, memory) = Server::new(Default::default()).serve_in_memory(gateway.services());
        let channel = connect(memory, 1 << 20);
        let task = tokio::spawn(keep_processing(world.clone(), channel.clone(), member_id.clone()));
        Copy { outage, gateway: (gateway, server), channel, member_id, task }
    };
    let (mut copies, mut dead) = (Vec::new(), Vec::new());
    for _ in 0..3 {
        copies.push(start(Arc::default()).await);
    }
    for step in 0..STEPS + CALM_STEPS_MAX {
        let copy = &mut copies[dice.below(3)];
        let event = match (step, dice.below(300)) {
            (STEPS.., _) | (_, 8..) => None,
            (_, 0..2) => {
                copy.outage.begin(Duration::from_secs(86_400));
                copy.task.abort();
                let successor = start(copy.member_id.clone()).await;
                dead.push(std::mem::replace(copy, successor).gateway);
                Some(Event::GatewayKilled)
            }
            (_, 2..5) => {
                copy.outage.begin(Duration::from_secs(dice.pick([1, 4, 4, 50])));
                Some(Event::GatewayPaused)
            }
            (_, 5..8) => {
                copy.task.abort();
                copy.member_id = Arc::default();
                let (channel, member_id) = (copy.channel.clone(), copy.member_id.clone());
                copy.task = tokio::spawn(keep_processing(world.clone(), channel, member_id));
                Some(Event::ProcessorKilled)
            }
        };
        match step {
            ..STEPS => world.lock().advance_without_losses(),
            STEPS => world.lock().calm_down(),
            _ => {}
        }
        coordinator.advance();
        sleep(STEP_TIME).await;
        let world = &mut *world.lock();
        event.into_iter().for_each(|event| world.report.meet(event));
        world.check_results();
        let count = world.inputs_before([i64::MAX; PARTITIONS_MAX]).len();
        if world.report.violation.is_some() || step > STEPS && world.ledger.results.len() == count {
            return std::mem::take(&mut world.report);
        }
    }
    let world = &mut *world.lock();
    world.fail((Rule::ServedInTime, format!("the group stays at {:?}", world.ledger.offsets)));
    std::mem::take(&mut world.report)
}

async fn keep_processing(world: SharedWorld, channel: Channel, member_id: Arc<Mutex<String>>) {
    let dice = world.lock().dice.split();
    loop {
        let status = process(&world, &dice, channel.clone(), &member_id).await.unwrap_err();
        let error = Error::from(status);
        world.lock().note(format_args!("a processor's stream has ended: {error}"));
        if !error.retriable {
            world.lock().fail((Rule::NothingUnfounded, error.to_string()));
        }
        sleep(STEP_TIME).await;
    }
}

/// Works on all its records at once. Some streams finish them one by one, and others in heaps.
async fn process(
    world: &SharedWorld,
    dice: &Dice,
    channel: Channel,
    member_id: &Mutex<String>,
) -> Result<!, Status> {
    let (sender, requests) = mpsc::unbounded_channel();
    let send = |message| drop(sender.send(proto::SubscribeRequest { message: Some(message) }));
    send(Message::Start(proto::SubscribeStart {
        group_id: GROUP.to_owned(),
        topics: vec![TOPICS[0].to_owned()],
        concurrency: 16,
        resume_member_id: member_id.lock().clone(),
        ..Default::default()
    }));
    let requests = UnboundedReceiverStream::new(requests);
    let mut responses = ConsumerClient::new(channel).subscribe(requests).await?.into_inner();
    let (mut held, heap_max) = (Vec::<(Instant, proto::Record)>::new(), dice.pick([1, 1, 8]));
    loop {
        let due_at = held.iter().map(|(at, _)| *at).min();
        let told = tokio::select! {
            biased;
            response = responses.try_next() => response?.and_then(|it| it.message),
            () = sleep_until(due_at.unwrap_or_else(Instant::now)), if due_at.is_some() => None,
        };
        match told {
            Some(Told::Joined(member)) => *member_id.lock() = member.member_id,
            // Their work goes on, and its finish comes late.
            Some(Told::Gone(_)) => held.iter_mut().for_each(|(_, record)| record.leader_epoch = -1),
            Some(Told::Records(message)) => {
                for record in message.partitions.into_iter().flat_map(|it| it.records) {
                    let is_rival = |(_, other): &(Instant, proto::Record)| {
                        (other.partition, &other.key) == (record.partition, &record.key)
                            && other.leader_epoch >= 0
                            && other.offset < record.offset
                    };
                    if held.iter().any(is_rival) {
                        let what = format!("{}:{} came too early", record.partition, record.offset);
                        world.lock().fail((Rule::ExactlyOnce, what));
                    }
                    let work_time = Duration::from_millis(dice.pick([1, 20, 300, 300, 1_500]));
                    held.push((Instant::now() + work_time, record));
                }
            }
            _ => {}
        }
        let done: Vec<_> = held.extract_if(.., |(at, _)| *at <= Instant::now()).collect();
        done.chunks(heap_max).for_each(|heap| send(finish(heap)));
    }
}

fn finish(heap: &[(Instant, proto::Record)]) -> Message {
    let (mut records, mut results) = (Vec::new(), Vec::new());
    for (_, proto::Record { partition, offset, key, timestamp_ms, .. }) in heap {
        records.push(proto::RecordRef {
            topic: String::new(),
            partition: *partition,
            offset: *offset,
        });
        results.push(proto::NewRecord {
            key: key.clone(),
            value: Some(vec![*partition as u8].into()),
            timestamp_ms: Some(*timestamp_ms),
            headers: Vec::new(),
        });
    }
    let writes = vec![proto::TopicWrites { topic: TOPICS[1].to_owned(), records: results }];
    Message::Finish(proto::Finish { records, writes })
}
