//! Records keep coming while the commits or acknowledgements of their stream wait for a node that is gone.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, UNIX_EPOCH};

use parking_lot::Mutex;
use thalweg_proto::consumer::v1 as c;
use thalweg_proto::consumer::v1::subscribe_response::Message as Told;
use thalweg_proto::producer::v1 as p;
use thalweg_proto::queue::v1 as q;
use thalweg_testkit::network::Party;
use thalweg_testkit::{
    Cluster, Operator as _, Running, Shape, SteadyLoad, assert_in_time, kcat, wait_until,
};

use super::calls::{Call, Client, LARGE_WINDOW};
use super::readers::{acknowledge, receive, subscribe};
use crate::retries::streams::{acceptance, subscription};

const TEST: &str = "stalls::outages";
const TOPIC: &str = "steady";
const PARTITIONS: i32 = 2;
const COORDINATORS: [Party; 2] = [Party::Coordinator(1), Party::Coordinator(2)];

/// So many messages of records come between two requests to commit, which is about half a second.
const COMMIT_MESSAGES: usize = 10;

#[derive(Debug, Clone, Copy)]
enum Outage {
    Killed,
    Frozen,
}

/// The only member of its group.
struct Consumer {
    group: &'static str,
    seen: Arc<Mutex<Seen>>,
    thread: JoinHandle<()>,
}

#[derive(Default)]
struct Seen {
    /// The next one of each partition.
    offsets: BTreeMap<i32, i64>,
    longest_delay: Duration,
    commits_asked: usize,
    commits_answered: usize,
}

#[test]
fn subscribers_get_their_records_without_any_coordinator() {
    let outages = [Outage::Frozen, Outage::Killed];
    compare(&outages, Duration::from_secs(4), None);
}

#[test]
#[ignore = "measures delays; `make soak` runs it"]
fn thirty_seconds_with_killed_coordinators_delay_subscribers_no_more_than_a_kafka_consumer() {
    compare(&[Outage::Killed], Duration::from_secs(30), Some(Duration::from_millis(100)));
}

#[test]
#[ignore = "measures delays; `make soak` runs it"]
fn thirty_seconds_with_frozen_coordinators_delay_subscribers_no_more_than_a_kafka_consumer() {
    compare(&[Outage::Frozen], Duration::from_secs(30), Some(Duration::from_millis(100)));
}

/// The delays are compared only with a `tolerance`, which allows for the scheduling of the consumers' threads.
fn compare(outages: &[Outage], length: Duration, tolerance: Option<Duration>) {
    let shape = Shape::new(1, 1, 1)
        .coordinators(COORDINATORS.len())
        .with("broker.offsets_topic_partitions", "2")
        .with("broker.transactions_topic_partitions", "1")
        .with("coordinator.groups.initial_rebalance_delay_ms", "0");
    let Some(mut cluster) = Cluster::start(TEST, &shape) else { return };
    cluster.ok(&format!("topic create {TOPIC} --partitions {PARTITIONS}"));
    let Some((_kcat, kafka)) = Consumer::of_kafka(&cluster) else { return };
    let mut client = Client::new(cluster.grpc(1), LARGE_WINDOW);
    let consumers = [
        kafka,
        Consumer::subscribe(&mut client, "automatic", c::GroupProtocol::Consumer, false),
        Consumer::subscribe(&mut client, "asking", c::GroupProtocol::Consumer, true),
        Consumer::subscribe(&mut client, "classic", c::GroupProtocol::Classic, true),
    ];
    let load = SteadyLoad::start(cluster.grpc(1), TOPIC, PARTITIONS);
    for outage in outages {
        let end = load.end().max(1);
        consumers.iter().for_each(|it| it.wait_until_read(end));
        consumers.iter().for_each(|it| it.seen.lock().longest_delay = Duration::ZERO);
        outage.around(&mut cluster, || {
            // By then each subscriber has a commit that waits.
            thread::sleep(length);
            let end = load.end();
            consumers.iter().for_each(|it| it.wait_until_read(end));
        });
        // The coordinators' return may delay records too.
        consumers[1..].iter().for_each(|it| it.wait_until_committed(&mut client, load.end()));
        consumers[0].wait_until_read(load.end());

        let delays = consumers.each_ref().map(|it| (it.group, it.seen.lock().longest_delay));
        println!("{outage:?} for {length:?}, the longest delays: {delays:?}");
        let is_in_time = tolerance
            .is_none_or(|more| delays.iter().all(|(_, delay)| *delay <= delays[0].1 + more));
        assert_in_time!(is_in_time, "{outage:?} coordinators have delayed records: {delays:?}");
    }
    let end = load.stop();
    for consumer in &consumers[1..] {
        consumer.wait_until_read(end);
        wait_until("each request to commit has its response", || {
            let seen = consumer.seen.lock();
            seen.commits_answered >= seen.commits_asked
        });
        let seen = consumer.seen.lock();
        assert!(seen.commits_asked == 0 || seen.commits_answered == seen.commits_asked);
    }
}

impl Outage {
    fn around(self, cluster: &mut Cluster, meanwhile: impl FnOnce()) {
        match self {
            Self::Killed => {
                COORDINATORS.into_iter().for_each(|party| cluster.kill(party));
                meanwhile();
                cluster.start_together(&COORDINATORS);
            }
            Self::Frozen => {
                COORDINATORS.into_iter().for_each(|party| cluster.pause(party));
                meanwhile();
                COORDINATORS.into_iter().for_each(|party| cluster.resume(party));
            }
        }
    }
}

impl Consumer {
    /// librdkafka with its defaults, which commits in the background.
    fn of_kafka(cluster: &Cluster) -> Option<(Running, Self)> {
        let mut command = kcat(cluster.kafka(1), TEST)?;
        command.args(["-G", "kafka", "-X", "auto.offset.reset=earliest", "-E", "-q", "-u"]);
        command.args(["-f", "%p %o %T\n", TOPIC]).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut process = Running::start(&mut command);
        let lines = BufReader::new(process.0.stdout.take().unwrap()).lines();
        let consumer = Self::start("kafka", |seen| {
            for line in lines.map_while(Result::ok) {
                let numbers: Vec<i64> = line.split(' ').map(|it| it.parse().unwrap()).collect();
                seen.lock().note(numbers[0].try_into().unwrap(), numbers[1], numbers[2]);
            }
        });
        Some((process, consumer))
    }

    /// One that asks for commits has no automatic ones, so that each `committed` answers a request.
    fn subscribe(
        client: &mut Client,
        group: &'static str,
        protocol: c::GroupProtocol,
        asks: bool,
    ) -> Self {
        let start = c::SubscribeStart {
            protocol: protocol.into(),
            commit_interval_ms: if asks { 600_000 } else { 500 },
            paced: false,
            ..subscription(group, TOPIC)
        };
        let call = subscribe(client, start);
        Self::start(group, move |seen| follow(call, seen, asks))
    }

    fn start(group: &'static str, read: impl FnOnce(&Mutex<Seen>) + Send + 'static) -> Self {
        let seen = Arc::<Mutex<Seen>>::default();
        let theirs = Arc::clone(&seen);
        Self { group, seen, thread: thread::spawn(move || read(&theirs)) }
    }

    fn wait_until_read(&self, end: i64) {
        wait_until(&format!("the group {} has read up to {end}", self.group), || {
            assert!(!self.thread.is_finished(), "the member of {} has ended", self.group);
            let seen = self.seen.lock();
            (0..PARTITIONS).all(|partition| seen.offsets.get(&partition) >= Some(&end))
        });
    }

    fn wait_until_committed(&self, client: &mut Client, end: i64) {
        self.wait_until_read(end);
        let request = with!(c::CommittedOffsetsRequest { group_id: self.group.into() });
        wait_until(&format!("the group {} has committed {end}", self.group), || {
            let mut call = client.unary("consumer.v1.Consumer/CommittedOffsets", &request);
            let offsets = call.read::<c::CommittedOffsetsResponse>().unwrap_or_default().offsets;
            offsets.iter().filter(|it| it.offset >= Some(end)).count() == PARTITIONS as usize
        });
    }
}

/// Returns when the stream ends, as it does with the cluster.
fn follow(mut call: Call, seen: &Mutex<Seen>, asks: bool) {
    let mut message_count = 0_usize;
    loop {
        match call.read::<c::SubscribeResponse>().map(|it| it.message) {
            Ok(Some(Told::Records(records))) => {
                let mut seen = seen.lock();
                for part in &records.partitions {
                    for record in &part.records {
                        seen.note(part.partition, record.offset, record.timestamp_ms);
                    }
                }
                acknowledge(&mut call, &records.partitions);
                message_count += 1;
                if asks && message_count.is_multiple_of(COMMIT_MESSAGES) {
                    let message = Some(c::subscribe_request::Message::Commit(c::CommitNow {}));
                    call.send(&c::SubscribeRequest { message });
                    seen.commits_asked += 1;
                }
            }
            Ok(Some(Told::Committed(_))) => seen.lock().commits_answered += 1,
            Ok(_) => {}
            Err(end) => return println!("a subscriber's stream has ended: {end:?}"),
        }
    }
}

impl Seen {
    /// The gateway has stamped the record by this machine's clock.
    fn note(&mut self, partition: i32, offset: i64, timestamp_ms: i64) {
        let expected = self.offsets.insert(partition, offset + 1).unwrap_or(0);
        assert_eq!(offset, expected, "in partition {partition}");
        let written = UNIX_EPOCH + Duration::from_millis(timestamp_ms.try_into().unwrap());
        self.longest_delay = self.longest_delay.max(written.elapsed().unwrap_or_default());
    }
}

#[test]
fn a_worker_gets_records_of_other_leaders_while_an_acknowledgement_waits_for_a_killed_one() {
    let shape = Shape::new(1, 3, 1).coordinators(1).with("broker.offsets_topic_partitions", "1");
    let shape = shape.with("broker.transactions_topic_partitions", "1");
    let Some(mut cluster) = Cluster::start(TEST, &shape) else { return };
    cluster.ok("topic create jobs --partitions 2 --replication-factor 1");
    cluster.ok("queue create workers --topic jobs");
    let mut client = Client::new(cluster.grpc(1), LARGE_WINDOW);
    let produce = |client: &mut Client, partition| {
        let records = vec![with!(p::Record { value: Some("job".into()) })];
        let payload = Some(p::produce_request::Payload::Records(p::Records { records }));
        let request =
            with!(p::ProduceRequest { topic: "jobs".into(), partition: Some(partition), payload });
        client
            .unary("producer.v1.Producer/Produce", &request)
            .read::<p::ProduceResponse>()
            .unwrap();
    };
    let (group_id, topics) = ("workers".into(), vec!["jobs".into()]);
    let start = with!(q::ReceiveStart { group_id, topics, max_unsettled: 10 });
    let mut call = receive(&mut client, start);
    let mut results = Vec::new();
    let mut next_token = |call: &mut Call| loop {
        let mut response = call.read::<q::ReceiveResponse>().unwrap();
        results.append(&mut response.results);
        if let Some(delivery) = response.deliveries.pop() {
            break delivery.token;
        }
    };
    let accept = |call: &mut Call, token: &str| {
        let settle = q::Settlements { settlements: acceptance(token) };
        call.send(&q::ReceiveRequest {
            message: Some(q::receive_request::Message::Settle(settle)),
        });
    };

    produce(&mut client, 0);
    let orphan = next_token(&mut call);
    let leader = cluster.partition("jobs", 0)["leader"].as_i64().unwrap();
    cluster.kill(Party::Broker(cluster.broker_with_id(leader)));
    wait_until("the broker is missed", || {
        cluster.log(Party::Controller(1)).contains("node fenced")
    });
    accept(&mut call, &orphan);
    produce(&mut client, 1);
    let healthy = next_token(&mut call);
    // The first acknowledgement waits five seconds for a leader.
    assert_in_time!(results.is_empty(), "a record has waited for {results:?}");
    accept(&mut call, &healthy);
    while results.len() < 2 {
        results.append(&mut call.read::<q::ReceiveResponse>().unwrap().results);
    }
    let outcomes = results.into_iter().map(|it| (it.token, it.error.map(|error| error.retriable)));
    assert_eq!(outcomes.collect::<Vec<_>>(), [(orphan, Some(true)), (healthy, None)]);
}
