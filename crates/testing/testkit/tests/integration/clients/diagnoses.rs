//! `thalweg group diagnose` of groups that really are in trouble: the cause is named, and no other.
//!
//! One server; every trouble has a topic and a group of its own, and all are watched at the same time.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use thalweg_proto::admin::v1 as admin;
use thalweg_proto::admin::v1::DiagnosisKind as Kind;
use thalweg_proto::admin::v1::admin_client::AdminClient;
use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_proto::producer::v1 as producer;
use thalweg_proto::producer::v1::producer_client::ProducerClient;
use thalweg_rpc::channel;
use thalweg_testkit::Server;
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

use proto::subscribe_request::Message as Asked;
use proto::subscribe_response::Message as Told;

/// Long enough for a slow machine; reached only when something is broken.
const PATIENCE: Duration = Duration::from_secs(90);

/// Longer than any member takes between two commits, and long enough that one that commits nothing is stuck.
const WATCH_MS: u32 = 12_000;

const PACE: Duration = Duration::from_millis(200);

const SETTINGS: [(&str, &str); 3] = [
    ("coordinator.groups.initial_rebalance_delay_ms", "100"),
    ("coordinator.groups.consumer_heartbeat_interval_ms", "200"),
    ("coordinator.groups.consumer_session_timeout_ms", "45000"),
];

/// How many records of each partition a member works off per beat of [`PACE`].
#[derive(Clone, Copy)]
enum Speed {
    Everything,
    Slow,
    Nothing,
}

struct Stage {
    channel: Channel,
    tasks: JoinSet<()>,
}

impl Stage {
    fn new(grpc: SocketAddr) -> Self {
        let channel = channel(&grpc.to_string()).expect("an address of a listener");
        Self { channel, tasks: JoinSet::new() }
    }

    /// A topic with records by partition at once, and as many again and again with every beat.
    async fn topic(&mut self, name: &str, at_once: &[usize], per_beat: &[usize]) {
        let topic = admin::NewTopic {
            name: name.to_owned(),
            partition_count: at_once.len() as u32,
            ..Default::default()
        };
        let request = admin::CreateTopicsRequest { topics: vec![topic], validate_only: false };
        let created = AdminClient::new(self.channel.clone()).create_topics(request).await;
        assert!(created.expect("it is answered").into_inner().topics[0].error.is_none());
        for (partition, count) in (0..).zip(at_once) {
            produce(self.channel.clone(), name.to_owned(), partition, *count).await;
        }
        for (partition, count) in (0..).zip(per_beat.to_vec()) {
            let (channel, name) = (self.channel.clone(), name.to_owned());
            self.tasks.spawn(async move {
                // A slow write is made up for. Otherwise a slow member would catch up on a busy machine.
                let (mut beats, began, mut written) = (beats(), Instant::now(), 0);
                loop {
                    beats.tick().await;
                    let due = count * (began.elapsed().as_millis() / PACE.as_millis()) as usize;
                    produce(channel.clone(), name.clone(), partition, due - written).await;
                    written = due;
                }
            });
        }
    }

    /// A member; with how many partitions it has, and the handle that takes it away.
    async fn member(
        &mut self,
        topic: &str,
        id: &str,
        speed: Speed,
    ) -> (watch::Receiver<usize>, AbortHandle) {
        let (owns, owned) = watch::channel(0);
        let member = member(self.channel.clone(), topic.to_owned(), id.to_owned(), speed, owns);
        let handle = self.tasks.spawn(member);
        (owned, handle)
    }

    /// Members of these ids, once each has so many partitions.
    async fn members(&mut self, topic: &str, members: &[(&str, Speed)], owned: usize) {
        let mut all = Vec::new();
        for (id, speed) in members {
            all.push(self.member(topic, id, *speed).await.0);
        }
        for mut one in all {
            let settled = one.wait_for(|count| *count == owned);
            timeout(PATIENCE, settled).await.expect("assigned in time").expect("it lives");
        }
    }

    /// Once the group has committed something of so many partitions.
    async fn committed(&self, group: &str, partitions: usize) {
        let mut client = ConsumerClient::new(self.channel.clone());
        let request =
            proto::CommittedOffsetsRequest { group_id: group.to_owned(), ..Default::default() };
        let all = async {
            loop {
                let answer = client.committed_offsets(request.clone()).await.expect("an answer");
                if answer.into_inner().offsets.len() >= partitions {
                    return;
                }
                sleep(PACE).await;
            }
        };
        timeout(PATIENCE, all).await.expect("committed in time");
    }

    /// What is said of the group of this topic.
    fn diagnosis(&self, topic: &str) -> impl Future<Output = Vec<admin::Diagnosis>> + use<> {
        let mut client = AdminClient::new(self.channel.clone());
        let request =
            admin::DiagnoseGroupRequest { group_id: topic.to_owned(), watch_ms: WATCH_MS };
        async move {
            let answer = client.diagnose_group(request).await.expect("a diagnosis");
            answer.into_inner().diagnoses
        }
    }
}

fn beats() -> tokio::time::Interval {
    let mut beats = interval(PACE);
    beats.set_missed_tick_behavior(MissedTickBehavior::Delay);
    beats
}

async fn produce(channel: Channel, topic: String, partition: i32, count: usize) {
    if count == 0 {
        return;
    }
    let record = producer::Record { value: Some("work".into()), ..Default::default() };
    let records = producer::Records { records: vec![record; count] };
    let request = producer::ProduceRequest {
        topic,
        partition: Some(partition),
        payload: Some(producer::produce_request::Payload::Records(records)),
        ..Default::default()
    };
    let answer = ProducerClient::new(channel).produce(request).await;
    let answer = answer.expect("an acknowledgement").into_inner();
    assert!(answer.partitions.iter().all(|one| one.error.is_none()), "{answer:?}");
}

/// Reads as a member of the group that is called as the topic is, and works off what it reads at its speed.
async fn member(
    channel: Channel,
    topic: String,
    id: String,
    speed: Speed,
    owns: watch::Sender<usize>,
) {
    let (requests, sent) = mpsc::channel(64);
    let start = proto::SubscribeStart {
        group_id: topic.clone(),
        topics: vec![topic],
        client_id: id,
        offset_reset: proto::OffsetReset::Earliest.into(),
        credit_bytes: 1 << 30,
        commit_interval_ms: 500,
        revocation_wait_ms: 200,
        ..Default::default()
    };
    let ask = async |message| {
        let request = proto::SubscribeRequest { message: Some(message) };
        requests.send(request).await.expect("the stream takes it");
    };
    ask(Asked::Start(start)).await;
    let stream = ConsumerClient::new(channel).subscribe(ReceiverStream::new(sent)).await;
    let mut stream = stream.expect("a stream").into_inner();
    let mut beats = beats();
    // By partition: what is worked off, and what was sent.
    let mut work: BTreeMap<(String, i32), (i64, i64)> = BTreeMap::new();
    loop {
        tokio::select! {
            told = stream.message() => match told.expect("no error").expect("no end").message {
                Some(Told::Assigned(assigned)) => {
                    for one in assigned.partitions {
                        work.insert((one.topic, one.partition), (one.offset, one.offset));
                    }
                    owns.send_replace(work.len());
                }
                Some(Told::Gone(gone)) => {
                    for one in gone.partitions {
                        work.remove(&(one.topic, one.partition));
                    }
                    owns.send_replace(work.len());
                }
                Some(Told::Records(records)) => {
                    for one in records.partitions {
                        if let Some(known) = work.get_mut(&(one.topic, one.partition)) {
                            known.1 = one.next_offset;
                        }
                    }
                }
                _ => {}
            },
            _ = beats.tick() => {
                let step = match speed {
                    Speed::Everything => i64::MAX,
                    Speed::Slow => 1,
                    Speed::Nothing => continue,
                };
                let mut acks = Vec::new();
                for ((topic, partition), (done, sent)) in &mut work {
                    let next = done.saturating_add(step).min(*sent);
                    if next > *done {
                        *done = next;
                        let (topic, partition) = (topic.clone(), *partition);
                        acks.push(proto::PartitionPosition { topic, partition, offset: next });
                    }
                }
                if !acks.is_empty() {
                    ask(Asked::Ack(proto::PartitionPositions { partitions: acks })).await;
                }
            }
        }
    }
}

fn kinds(diagnoses: &[admin::Diagnosis]) -> Vec<Kind> {
    diagnoses.iter().map(admin::Diagnosis::kind).collect()
}

#[test]
fn diagnose_names_what_is_wrong_with_a_group() {
    let test = "groups in trouble are diagnosed";
    let Some(server) = Server::start_with(test, &SETTINGS) else { return };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("a runtime");
    runtime.block_on(diagnoses(server.grpc()));
}

async fn diagnoses(grpc: SocketAddr) {
    use Speed::{Everything, Nothing, Slow};
    let mut stage = Stage::new(grpc);
    stage.topic("few", &[50; 4], &[5; 4]).await;
    stage.members("few", &[("one", Slow), ("two", Slow)], 2).await;
    stage.topic("many", &[50; 2], &[5; 2]).await;
    stage.members("many", &[("one", Slow), ("two", Slow)], 1).await;
    stage.topic("stuck", &[50; 2], &[1; 2]).await;
    // The one that gets stuck takes over a partition that was read before.
    stage.members("stuck", &[("quick", Everything)], 2).await;
    stage.committed("stuck", 2).await;
    stage.members("stuck", &[("mute", Nothing)], 1).await;
    stage.topic("hot", &[1_000, 1, 1, 1], &[50, 1, 1, 1]).await;
    stage.members("hot", &[("one", Slow), ("two", Slow)], 2).await;
    stage.topic("well", &[50; 2], &[1; 2]).await;
    stage.members("well", &[("one", Everything)], 2).await;
    stage.topic("storm", &[50; 4], &[5; 4]).await;
    stage.members("storm", &[("stays", Slow)], 4).await;
    stage.topic("fresh", &[50; 4], &[5; 4]).await;
    stage.members("fresh", &[("old", Slow)], 4).await;

    let watched = ["few", "many", "stuck", "hot", "well", "storm", "fresh"];
    let watching: Vec<_> =
        watched.iter().map(|topic| tokio::spawn(stage.diagnosis(topic))).collect();
    // One comes while the group is watched; in the other somebody comes and goes.
    sleep(Duration::from_secs(2)).await;
    let (_, _newcomer) = stage.member("fresh", "new", Slow).await;
    let restless = async {
        loop {
            let (mut owned, handle) = stage.member("storm", "comes and goes", Slow).await;
            let _ = timeout(Duration::from_secs(2), owned.wait_for(|count| *count > 0)).await;
            handle.abort();
            sleep(Duration::from_millis(300)).await;
        }
    };
    let all = async {
        let mut found = BTreeMap::new();
        for (topic, watching) in watched.iter().zip(watching) {
            found.insert(*topic, watching.await.expect("no panic"));
        }
        found
    };
    let found = tokio::select! {
        found = timeout(PATIENCE, all) => found.expect("diagnosed in time"),
        () = restless => unreachable!("it goes on"),
    };

    assert_eq!(kinds(&found["few"]), [Kind::TooFewMembers], "{found:#?}");
    assert_eq!(kinds(&found["many"]), [Kind::AsManyMembersAsPartitions], "{found:#?}");
    assert_eq!(kinds(&found["stuck"]), [Kind::StuckMember], "{found:#?}");
    assert!(found["stuck"][0].finding.contains("mute"), "{found:#?}");
    assert_eq!(found["hot"][0].kind(), Kind::HotPartition, "{found:#?}");
    assert_eq!(found["hot"][0].partition, 0);
    assert_eq!(kinds(&found["well"]), [Kind::KeepsUp], "{found:#?}");
    assert_eq!(found["storm"][0].kind(), Kind::RebalanceStorm, "{found:#?}");
    let of_fresh = kinds(&found["fresh"]);
    assert!(!of_fresh.contains(&Kind::TooFewMembers), "{found:#?}");
    // On a machine that is slow enough, one rebalance may look like several.
    let is_careful = |kind: &Kind| matches!(kind, Kind::WatchLonger | Kind::RebalanceStorm);
    assert!(of_fresh.iter().any(is_careful), "{found:#?}");
}
