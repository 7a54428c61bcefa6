//! Order by key on a real server: one partition, 64 workers that fail at random, and members that come and go.
//!
//! `THALWEG_KEY_ORDER_RECORDS` sets the number of records. There is one key for every hundred of them.

use std::hash::{BuildHasher as _, RandomState};

use thalweg_client::admin::NewTopic;
use thalweg_client::{Client, Position, Running};
use thalweg_testkit::Server;

use super::*;
use crate::consumer::servers::QUICK_GROUPS;

const HANDOVERS: u64 = 8;

/// What the workers of all members have done.
struct History {
    /// The key of each offset, and its number among the records of that key.
    records: Vec<(usize, u32)>,
    is_finished: Vec<bool>,
    /// Of each key: how many records are finished, and whether one is running.
    keys: Vec<(u32, bool)>,
    finished_count: u64,
    running_count: usize,
    running_count_max: usize,
    faults: Vec<String>,
}

impl History {
    fn begin(&mut self, offset: usize) {
        let (key, number) = self.records[offset];
        if self.keys[key] != (number, false) {
            self.faults
                .push(format!("record {number} of key {key} began in state {:?}", self.keys[key]));
        }
        self.keys[key].1 = true;
        self.running_count += 1;
        self.running_count_max = self.running_count_max.max(self.running_count);
    }

    fn end(&mut self, offset: usize, succeeds: bool) {
        let (key, number) = self.records[offset];
        self.keys[key] = (number + u32::from(succeeds), false);
        self.is_finished[offset] |= succeeds;
        self.finished_count += u64::from(succeeds);
        self.running_count -= 1;
    }
}

fn roll(sides: u64) -> u64 {
    RandomState::new().hash_one(0) % sides
}

async fn produce(client: &Client, count: u64) -> History {
    client.admin().create_topics(&[NewTopic::new("t").partitions(1)]).await.all().unwrap();
    let (producer, topic) = (client.producer().build().await.unwrap(), texts("t"));
    let mut counts = vec![0; (count / 100).max(100) as usize];
    let mut records = Vec::new();
    for _ in 0..count {
        let key = roll(counts.len() as u64) as usize;
        records.push((key, counts[key]));
        counts[key] += 1;
        drop(producer.send(topic.record(&key.to_string(), &String::new())).await.unwrap());
    }
    producer.close(MINUTE).await.unwrap();
    History {
        is_finished: vec![false; records.len()],
        records,
        keys: vec![(0, false); counts.len()],
        finished_count: 0,
        running_count: 0,
        running_count_max: 0,
        faults: Vec::new(),
    }
}

async fn start(client: &Client, protocol: &str, history: &Arc<Mutex<History>>) -> Running {
    let history = Arc::clone(history);
    let work = move |record: Text| {
        let (history, offset) = (Arc::clone(&history), record.offset.0 as usize);
        async move {
            history.lock().begin(offset);
            sleep(Duration::from_millis(roll(3))).await;
            let succeeds = roll(20) > 0;
            history.lock().end(offset, succeeds);
            fail_if(!succeeds).await
        }
    };
    let settings = [
        ("auto.offset.reset", "earliest"),
        ("group.protocol", protocol),
        ("heartbeat.interval.ms", "100"),
    ];
    let builder =
        settings.iter().fold(client.listener("g", &texts("t")), |builder, (name, value)| {
            builder.set(name, value).unwrap()
        });
    let retry = Retry::forever(&[Duration::from_millis(5)]);
    builder.workers(64, Order::Key).retry(retry).each(work).await.unwrap()
}

#[tokio::test]
async fn every_key_stays_in_order_and_nothing_unfinished_is_committed() {
    let count =
        std::env::var("THALWEG_KEY_ORDER_RECORDS").map_or(8_000, |text| text.parse().unwrap());
    let Some(server) = Server::start_with("client key order", QUICK_GROUPS) else { return };
    let client = Client::connect(&server.kafka().to_string()).await.unwrap();
    let history = Arc::new(Mutex::new(produce(&client, count).await));
    let observer = client.consumer("g").set("enable.auto.commit", "false").unwrap();
    let observer = observer.partitions(&[(partition(0), Position::Latest)]).build().await.unwrap();
    let committed = async || {
        let offsets = observer.control().committed(&[partition(0)]).await.unwrap();
        offsets.get(&partition(0)).map_or(0, |(offset, _)| offset.0 as usize)
    };

    let mut running = start(&client, "classic", &history).await;
    for handover in 1..=HANDOVERS {
        let mut last_progress = (0, Instant::now());
        while history.lock().finished_count < count * handover / HANDOVERS {
            let offset = committed().await;
            {
                let history = history.lock();
                assert_eq!(history.faults.first(), None);
                assert_eq!(
                    history.is_finished[..offset].iter().position(|is| !is),
                    None,
                    "committed {offset}"
                );
                if history.finished_count > last_progress.0 {
                    last_progress = (history.finished_count, Instant::now());
                }
            }
            assert!(last_progress.1.elapsed() < MINUTE, "stuck at {}", last_progress.0);
            sleep(Duration::from_millis(count / 4_000 + 10)).await;
        }
        // The next member joins while this one works. In the second half, the group changes to the consumer protocol.
        let next =
            start(&client, if handover < HANDOVERS / 2 { "classic" } else { "consumer" }, &history)
                .await;
        sleep(Duration::from_millis(count / 1_000)).await;
        assert_eq!(std::mem::replace(&mut running, next).stop(MINUTE).await.unwrap().cancelled, 0);
    }
    running.stop(MINUTE).await.unwrap();
    assert_eq!(committed().await as u64, count);
    let history = history.lock();
    assert_eq!(
        (history.faults.first(), history.finished_count, history.running_count_max),
        (None, count, 64)
    );
}
