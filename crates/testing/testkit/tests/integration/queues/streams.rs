//! What the gateway does for the worker of a Receive.

use std::time::{Duration, Instant};

use thalweg_proto::consumer::v1::Drain;
use thalweg_proto::queue::v1::queue_client::QueueClient;
use thalweg_proto::queue::v1::receive_request::Message;
use thalweg_proto::queue::v1::{self as proto, Verdict};
use thalweg_testkit::network::Party;
use thalweg_testkit::{Cluster, Operator as _, Server, Shape, assert_in_time, finish};
use thalweg_types::ErrorCode;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;

use super::FEW_PARTITIONS;
use super::calls::{Queue, shown};

struct Worker<'a> {
    queue: &'a Queue<'a>,
    requests: mpsc::UnboundedSender<proto::ReceiveRequest>,
    responses: Streaming<proto::ReceiveResponse>,
}

impl<'a> Worker<'a> {
    fn new(queue: &'a Queue<'a>, start: proto::ReceiveStart) -> Self {
        let (requests, sent) = mpsc::unbounded_channel();
        let start =
            proto::ReceiveStart { group_id: "jobs".into(), topics: vec!["jobs".into()], ..start };
        requests
            .send(proto::ReceiveRequest { message: Some(Message::Start(start)) })
            .expect("it is open");
        let mut call = tonic::Request::new(UnboundedReceiverStream::new(sent));
        call.set_timeout(Duration::from_secs(60));
        let responses = queue.runtime.block_on(queue.client.clone().receive(call));
        Self { queue, requests, responses: responses.expect("a stream").into_inner() }
    }

    fn send(&self, message: Message) {
        self.requests.send(proto::ReceiveRequest { message: Some(message) }).expect("it is open");
    }

    fn accept(&self, delivery: &proto::Delivery) {
        let (token, verdict) = (delivery.token.clone(), Verdict::Accept.into());
        let settlements = vec![with!(proto::Settlement { token, verdict })];
        self.send(Message::Settle(proto::Settlements { settlements }));
    }

    /// Empty at the end of the stream.
    fn deliveries(&mut self) -> Vec<proto::Delivery> {
        while let Some(response) =
            self.queue.runtime.block_on(self.responses.message()).expect("no error")
        {
            assert!(response.results.iter().all(|it| it.error.is_none()), "{response:?}");
            if !response.deliveries.is_empty() {
                return response.deliveries;
            }
        }
        Vec::new()
    }
}

#[test]
fn a_worker_that_hangs_loses_its_job_after_the_work_time_and_its_late_verdict_is_refused() {
    let Some(server) = Server::start_with("queues::hanging", &FEW_PARTITIONS) else { return };
    let configs = "thalweg.share.order=key share.record.lock.duration.ms=3000";
    let (queue, began) = (Queue::new(&server, "jobs", configs, &["a:0"]), Instant::now());
    let mut worker = Worker::new(&queue, with!(proto::ReceiveStart { work_time_max_ms: 6_000 }));
    let (first, second) = (worker.deliveries(), worker.deliveries());
    assert!(began.elapsed() >= Duration::from_secs(6));
    assert_eq!((shown(&first), shown(&second)), (vec![(0, 1)], vec![(0, 2)]));
    assert_eq!(queue.settle(&first[0], Verdict::Accept), Some(ErrorCode::InvalidRecordState));
    assert_eq!(queue.settle(&second[0], Verdict::Accept), None);
}

#[test]
fn jobs_that_wait_behind_others_stay_locked_until_the_stream_is_drained() {
    let Some(server) = Server::start_with("queues::waiting", &FEW_PARTITIONS) else { return };
    let lines = ["a:0", "b:1", "c:2", "d:3", "e:4"];
    let queue = Queue::new(&server, "jobs", "share.record.lock.duration.ms=3000", &lines);
    let start = with!(proto::ReceiveStart { max_unsettled: 4, work_time_max_ms: 4_000 });
    let mut worker = Worker::new(&queue, start);
    let held = worker.deliveries();
    worker.send(Message::Drain(Drain {}));
    for delivery in &held {
        std::thread::sleep(Duration::from_secs(2));
        worker.accept(delivery);
    }
    assert_eq!((held.len(), worker.deliveries()), (4, Vec::new()));
    assert_eq!(shown(&queue.take(10)), [(4, 1)]);
}

#[test]
fn workers_get_the_jobs_of_healthy_partitions_while_a_leader_is_frozen() {
    let shape = Shape::new(1, 2, 1).coordinators(1).with("broker.offsets_topic_partitions", "1");
    let shape = shape.with("broker.offsets_topic_replication_factor", "1");
    let Some(cluster) = Cluster::start("queues::frozen", &shape) else { return };
    cluster.ok("topic create jobs --partitions 2 --replication-factor 1");
    ["streamed", "taken"]
        .iter()
        .for_each(|it| drop(cluster.ok(&format!("queue create {it} --topic jobs"))));
    let produce = |partition: usize| {
        let mut command = cluster.command_of(&format!("produce jobs --partition {partition}"));
        finish(&mut command, b"job\n").expect_success();
    };
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let channel = runtime.block_on(async { thalweg_rpc::channel(&cluster.grpc(1).to_string()) });
    let (client, topics) =
        (QueueClient::new(channel.expect("an address")), vec!["jobs".to_owned()]);
    let (requests, sent) = mpsc::unbounded_channel();
    let send = |it| requests.send(proto::ReceiveRequest { message: Some(it) }).expect("it is open");
    let (group_id, max_wait_ms) = ("streamed".into(), 60_000);
    send(Message::Start(with!(proto::ReceiveStart { group_id, topics: topics.clone() })));
    let responses = runtime.block_on(client.clone().receive(UnboundedReceiverStream::new(sent)));
    let mut responses = responses.expect("a stream").into_inner();
    // Both workers get one job of this partition. The stream's is accepted only when the next is due.
    let mut work = |partition, held: Option<String>| {
        let verdict = Verdict::Accept.into();
        let settlements =
            Vec::from_iter(held.map(|token| with!(proto::Settlement { token, verdict })));
        send(Message::Settle(proto::Settlements { settlements }));
        produce(partition);
        let request = with!(proto::TakeRequest {
            group_id: "taken".into(),
            topics: topics.clone(),
            max_wait_ms
        });
        let taken = runtime.block_on(client.clone().take(request)).expect("an answer").into_inner();
        let mut next = || runtime.block_on(responses.message()).expect("no error").expect("more");
        let delivery = std::iter::repeat_with(&mut next)
            .find_map(|mut it| it.deliveries.pop())
            .expect("a job");
        assert_eq!([taken.deliveries[0].partition, delivery.partition], [partition as i32; 2]);
        Some(delivery.token)
    };
    let held = work(0, None);
    let leader =
        |topic, partition| cluster.replicas_of(topic, partition).expect("it has a leader").0;
    let healthy = usize::from(leader("jobs", 1) == leader("__consumer_offsets", 0));
    let frozen = Party::Broker(leader("jobs", 1 - healthy));
    let held = work(1 - healthy, held);

    cluster.pause(frozen);
    let began = Instant::now();
    (0..4).fold(held, |held, _| work(healthy, held));
    cluster.resume(frozen);
    // Workers that waited for that leader would go on when its session of 20 s ends.
    assert_in_time!(began.elapsed() < Duration::from_secs(15), "{:?}", began.elapsed());
}

#[test]
fn a_paced_worker_holds_one_job_until_it_shows_that_it_is_fast() {
    let Some(server) = Server::start_with("queues::paced", &FEW_PARTITIONS) else { return };
    let queue = Queue::new(&server, "jobs", "", &["a:job"; 500]);
    let mut worker = Worker::new(&queue, with!(proto::ReceiveStart { paced: true }));
    let mut held = worker.deliveries();
    assert_eq!(held.len(), 1);
    while held.len() < 4 {
        held.iter().for_each(|delivery| worker.accept(delivery));
        held = worker.deliveries();
    }
}
