//! A processor as a user writes it: it turns each order into an invoice and a stock change.

use std::collections::HashMap;
use std::error::Error as _;
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use thalweg_proto::consumer::v1 as proto;
use thalweg_proto::consumer::v1::consumer_client::ConsumerClient;
use thalweg_proto::consumer::v1::subscribe_request::Message as Request;
use thalweg_proto::consumer::v1::subscribe_response::Message as Response;
use thalweg_testkit::Dice;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status};

pub(super) const GROUP: &str = "billing";
pub(super) const RESULTS: [&str; 2] = ["invoices", "stock"];

const CONCURRENCY: u32 = 16;
const WORK_MS_MAX: u64 = 20;
const RESTART_PAUSE: Duration = Duration::from_millis(100);

type Crashes = fn(&proto::Record, &mut Dice) -> bool;

pub(super) struct Processor {
    /// It finishes the records of a message at once, and otherwise each by itself.
    finishes_messages: bool,
    crashes_on: Crashes,
    is_stopped: AtomicBool,
    pub(super) crashes: AtomicU64,
    pub(super) commits: AtomicU64,
}

/// A processor that is started again after every crash, until this is dropped.
pub(super) struct Copy(Arc<Processor>, Option<JoinHandle<()>>);

pub(super) fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().expect("a runtime")
}

impl Processor {
    pub(super) fn new(finishes_messages: bool, crashes_on: Crashes) -> Self {
        let (is_stopped, crashes, commits) = Default::default();
        Self { finishes_messages, crashes_on, is_stopped, crashes, commits }
    }

    /// Goes on to the next gateway when a stream breaks.
    async fn live(&self, gateways: &[SocketAddr]) {
        let mut member_id = String::new();
        for gateway in gateways.iter().cycle().take_while(|_| !self.is_stopped.load(Relaxed)) {
            let channel = thalweg_rpc::channel(&gateway.to_string()).expect("an address");
            let Err(status) = self.serve(channel, None, &mut member_id).await else { return };
            // Only the failure of a connection has a source.
            assert!(status.code() == Code::Unavailable || status.source().is_some(), "{status}");
            sleep(RESTART_PAUSE).await;
        }
    }

    /// Works on one stream until it crashes or is stopped.
    pub(super) async fn serve(
        &self,
        channel: Channel,
        login: Option<String>,
        member_id: &mut String,
    ) -> Result<(), Status> {
        let (requests, outgoing) = mpsc::unbounded_channel();
        let _ = requests.send(Request::Start(with!(proto::SubscribeStart {
            group_id: GROUP.to_owned(),
            topics: vec!["orders".to_owned()],
            offset_reset: proto::OffsetReset::Earliest.into(),
            concurrency: CONCURRENCY,
            resume_member_id: member_id.clone(),
        })));
        let outgoing = UnboundedReceiverStream::new(outgoing);
        let mut call =
            tonic::Request::new(outgoing.map(|it| proto::SubscribeRequest { message: Some(it) }));
        if let Some(login) = login {
            call.metadata_mut().insert("authorization", login.parse().expect("it is ASCII"));
        }
        let mut responses = ConsumerClient::new(channel).subscribe(call).await?.into_inner();

        let mut dice = Dice::new(jiff::Timestamp::now().as_microsecond().cast_unsigned());
        let pool = Arc::new(Semaphore::new(CONCURRENCY as usize));
        let (mut jobs, mut busy_keys) = (JoinSet::new(), HashMap::<_, Weak<()>>::new());
        while !self.is_stopped.load(Relaxed) {
            let response = tokio::select! {
                response = responses.message() => response?.expect("only a failure ends it"),
                Some(job) = jobs.join_next() => {
                    let Some(finish) = job.expect("no job panics") else {
                        self.crashes.fetch_add(1, Relaxed);
                        break;
                    };
                    let _ = requests.send(Request::Finish(finish));
                    continue;
                }
                () = sleep(RESTART_PAUSE) => continue,
            };
            let mut records = Vec::new();
            match response.message.expect("a known message") {
                Response::Joined(member) => *member_id = member.member_id,
                Response::Records(sent) => {
                    records.extend(sent.partitions.into_iter().flat_map(|it| it.records));
                }
                Response::Gone(gone) => busy_keys.retain(|(partition, _), _| {
                    gone.partitions.iter().all(|it| it.partition != *partition)
                }),
                Response::Committed(it) if it.partitions.iter().all(|it| it.error.is_none()) => {
                    self.commits.fetch_add(1, Relaxed);
                }
                Response::Warning(warning) => panic!("{warning:?}"),
                _ => {}
            }
            for records in records.chunks(if self.finishes_messages { usize::MAX } else { 1 }) {
                let mut work = JoinSet::new();
                for record in records {
                    let (busy, key) = (Arc::new(()), (record.partition, record.key.clone()));
                    let earlier = busy_keys.insert(key, Arc::downgrade(&busy));
                    assert!(earlier.is_none_or(|it| it.strong_count() == 0), "early: {record:?}");
                    let (pool, time) = (Arc::clone(&pool), dice.milliseconds_below(WORK_MS_MAX));
                    let crashes = (self.crashes_on)(record, &mut dice);
                    work.spawn(async move {
                        let _held = (busy, pool.acquire().await);
                        sleep(time).await;
                        crashes
                    });
                }
                let finish = results_of(records);
                jobs.spawn(async { (!work.join_all().await.contains(&true)).then_some(finish) });
            }
        }
        Ok(())
    }
}

fn results_of(orders: &[proto::Record]) -> proto::Finish {
    let reference =
        |it: &proto::Record| with!(proto::RecordRef { partition: it.partition, offset: it.offset });
    let result = |it: &proto::Record| {
        with!(proto::NewRecord { key: it.key.clone(), value: it.value.clone() })
    };
    let writes = RESULTS.map(|topic| proto::TopicWrites {
        topic: topic.to_owned(),
        records: orders.iter().map(result).collect(),
    });
    proto::Finish { records: orders.iter().map(reference).collect(), writes: writes.into() }
}

impl Copy {
    pub(super) fn start(processor: Processor, gateways: Vec<SocketAddr>) -> Self {
        let processor = Arc::new(processor);
        let own = Arc::clone(&processor);
        let supervisor = thread::spawn(move || {
            while !own.is_stopped.load(Relaxed) {
                // The runtime's end closes the socket without a word, as a process's end does.
                runtime().block_on(own.live(&gateways));
                thread::sleep(RESTART_PAUSE);
            }
        });
        Self(processor, Some(supervisor))
    }

    pub(super) fn processor(&self) -> &Processor {
        assert!(self.1.as_ref().is_some_and(|it| !it.is_finished()), "a copy has failed");
        &self.0
    }
}

impl Drop for Copy {
    fn drop(&mut self) {
        self.0.is_stopped.store(true, Relaxed);
        let has_failed = self.1.take().is_some_and(|it| it.join().is_err());
        assert!(!has_failed || thread::panicking(), "a copy has failed");
    }
}
