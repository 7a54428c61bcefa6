//! Many streams on one connection. Each goes on only after UNAVAILABLE or a lost connection, and only as its method's comment says.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error as _;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_proto::consumer::v1 as c;
use thalweg_proto::consumer::v1::subscribe_response::Message as Told;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::streams::{Member, Reader, Worker, connect, subscription};

pub(super) const TOPIC: &str = "jobs";
pub(super) const QUEUE: &str = "crowd";
pub(super) const PARTITIONS: i32 = 3;

const WORK_TIME: Duration = Duration::from_millis(100);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The values that a reader, a group or a queue has got.
type Values = Arc<Mutex<Vec<String>>>;

pub(super) struct Crowd {
    values: BTreeMap<String, Values>,
    tasks: JoinSet<Status>,
    _runtime: Runtime,
}

/// What a client keeps from one stream to the next.
enum Client {
    Reader(Vec<c::FetchPartition>),
    Member(Box<c::SubscribeStart>),
    /// The tokens of the acknowledgements without a result.
    Worker(BTreeSet<String>),
}

impl Crowd {
    /// Of ten streams, two form a group of each protocol, two work in the queue, and four read by themselves.
    pub(super) fn start(address: SocketAddr, count: usize) -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let channel = runtime.block_on(async { connect(address) });
        let (mut values, mut tasks) = (BTreeMap::<_, Values>::new(), JoinSet::new());
        for number in 0..count {
            let member = |protocol: c::GroupProtocol| {
                let group = format!("{protocol:?}-{}", number / 10);
                let start =
                    c::SubscribeStart { protocol: protocol.into(), ..subscription(&group, TOPIC) };
                (group, Client::Member(start.into()))
            };
            let at = |partition| with!(c::FetchPartition { topic: TOPIC.into(), partition });
            let (name, client) = match number % 10 {
                0 | 1 => member(c::GroupProtocol::Consumer),
                2 | 3 => member(c::GroupProtocol::Classic),
                4 | 5 => (QUEUE.to_owned(), Client::Worker(BTreeSet::new())),
                _ => {
                    (format!("reader-{number}"), Client::Reader((0..PARTITIONS).map(at).collect()))
                }
            };
            let values = Arc::clone(values.entry(name).or_default());
            tasks.spawn_on(client.run(channel.clone(), values), runtime.handle());
        }
        Self { values, tasks, _runtime: runtime }
    }

    /// Fails if a client has ended.
    pub(super) fn values(&mut self) -> Vec<(String, Vec<String>)> {
        let ended = self.tasks.try_join_next();
        assert!(ended.is_none(), "a client has ended: {ended:?}");
        self.values.iter().map(|(name, values)| (name.clone(), values.lock().clone())).collect()
    }
}

impl Client {
    async fn run(mut self, channel: Channel, values: Values) -> Status {
        loop {
            let Err(status) = match &mut self {
                Self::Reader(positions) => read(channel.clone(), positions, &values).await,
                Self::Member(start) => consume(channel.clone(), start, &values).await,
                Self::Worker(unanswered) => work(channel.clone(), unanswered, &values).await,
            };
            // Other libraries than tonic report a lost connection as UNAVAILABLE too. The server's guards must not be its cause.
            let is_lost = status.source().is_some() && status.code() != Code::ResourceExhausted;
            if status.code() != Code::Unavailable && !is_lost {
                return status;
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}

fn note(values: &Values, records: &[c::Record]) {
    let texts =
        records.iter().flat_map(|it| &it.value).map(|it| String::from_utf8_lossy(it).into_owned());
    values.lock().extend(texts);
}

async fn read(
    to: Channel,
    positions: &mut [c::FetchPartition],
    values: &Values,
) -> Result<!, Status> {
    let mut reader = Reader::open(to, positions.to_vec()).await?;
    loop {
        for part in reader.next().await?.partitions {
            assert_eq!(part.error, None);
            note(values, &part.records);
            positions[usize::try_from(part.partition).unwrap()].offset = part.next_offset;
        }
    }
}

async fn consume(to: Channel, start: &mut c::SubscribeStart, values: &Values) -> Result<!, Status> {
    let mut member = Member::open(to, start.clone()).await?;
    loop {
        match member.next().await?.message {
            Some(Told::Joined(joined)) => start.resume_member_id = joined.member_id,
            Some(Told::Records(records)) => {
                sleep(WORK_TIME).await;
                for part in records.partitions {
                    note(values, &part.records);
                    member.acknowledge(&part);
                }
            }
            _ => {}
        }
    }
}

async fn work(
    to: Channel,
    unanswered: &mut BTreeSet<String>,
    values: &Values,
) -> Result<!, Status> {
    let mut worker = Worker::open(to, QUEUE, TOPIC).await?;
    unanswered.iter().for_each(|token| worker.accept(token));
    loop {
        let response = worker.next().await?;
        for result in response.results {
            if result.error.is_some_and(|error| error.retriable) {
                worker.accept(&result.token);
            } else {
                unanswered.remove(&result.token);
            }
        }
        for delivery in response.deliveries {
            sleep(WORK_TIME).await;
            note(values, delivery.record.as_slice());
            worker.accept(&delivery.token);
            unanswered.insert(delivery.token);
        }
    }
}
