//! Live readers of very many partitions, whose idle ones rest.

use std::time::Duration;

use thalweg_kafka::messages::{FetchRequest, fetch::ForgottenTopic};
use thalweg_proto::consumer::v1 as consumer;
use thalweg_routes::{Resting, RoutedOptions};
use thalweg_testkit::assert_in_time;
use tokio::time::{Instant, timeout};

use super::cluster::Cluster;
use super::kafka::{backend, fetch_request, fetched, told};
use super::reads::{call, fetch, fetch_from_all, from, shape, to};
use crate::edge::reading::{Read, orders};
use crate::edge::rig::Rig;
use crate::edge::subscribing::{Member, produce, start};
use crate::nodes::PATIENCE;

const PARTITION_COUNT: i32 = 220;

/// If only the time ended a rest, each record would take a second.
const RECORD_COUNT: i32 = 30;
const TIME_MAX: Duration = Duration::from_secs(15);

fn partitions_in_turn() -> impl Iterator<Item = i32> {
    (0..RECORD_COUNT).map(|number| number * 7)
}

async fn wide_cluster() -> Cluster {
    let cluster = Cluster::with(1, &[], RoutedOptions::default()).await;
    cluster.real.create_on("orders", (0..PARTITION_COUNT).map(|_| vec![1])).await;
    cluster.catch_up();
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rest_ends_with_its_own_record_a_new_leader_or_the_time() {
    let cluster = wide_cluster().await;
    let all = || call((0..PARTITION_COUNT).map(|it| from(it, 0)).collect(), 1, PATIENCE);
    cluster.produce(to(9, 0)).await.unwrap();
    let mut resting = Resting::default();
    let rest_all = async |resting: &mut Resting<i32>| {
        let fetched = fetch_from_all(&cluster, all()).await;
        resting.note(&fetched, 1);
        Vec::from_iter(fetched.iter().filter_map(|it| resting.add(it.partition.0, it).err()))
    };
    let woken = async |resting: &mut Resting<i32>| {
        timeout(PATIENCE, resting.interruption()).await.unwrap();
        resting.take_due()
    };

    assert_eq!(rest_all(&mut resting).await, [9]);
    assert_eq!(woken(&mut resting).await.len(), PARTITION_COUNT as usize - 1);
    assert!(resting.max_wait(PATIENCE) < Duration::from_millis(10));

    rest_all(&mut resting).await;
    let began = Instant::now();
    cluster.announce("orders", Some(1));
    let first = woken(&mut resting).await;
    // On a busy machine, the time may end all rests first.
    assert!(first == [0] || began.elapsed() > Duration::from_millis(500), "{first:?}");
    resting.take_all();
    cluster.catch_up();

    for partition in 10..20 {
        rest_all(&mut resting).await;
        cluster.produce(to(partition, 0)).await.unwrap();
        if woken(&mut resting).await == [partition] {
            let fetched = fetch(&cluster, call(vec![from(partition, 0)], 1, PATIENCE)).await;
            return assert_eq!(shape(&fetched), [(partition, Ok(1))]);
        }
        resting.take_all();
    }
    panic!("no record has ended just its own partition's rest");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fetch_session_gets_each_record_at_once_also_after_forgetting_partitions() {
    let cluster = wide_cluster().await;
    let backend = backend(&cluster);
    let all = Vec::from_iter((0..PARTITION_COUNT).map(|partition| (partition, 0)));
    let id = fetched(&backend, fetch_request((0, 0), &all)).await.session_id;
    let (began, mut moved) = (Instant::now(), Vec::new());
    for (epoch, partition) in (1..).zip(partitions_in_turn()) {
        let mut request =
            FetchRequest { max_wait_ms: 30_000, ..fetch_request((id, epoch), &moved) };
        if epoch % 4 == 0 {
            // The last partition takes the place of the forgotten one.
            let (topic, partitions) = ("orders".into(), vec![partition + 1]);
            request.forgotten_topics_data.push(ForgottenTopic {
                topic,
                partitions,
                ..Default::default()
            });
        }
        let (answer, _) =
            tokio::join!(fetched(&backend, request), cluster.produce(to(partition, 0)));
        assert!(matches!(told(&answer)[..], [(it, 0, 1..)] if it == partition), "{answer:?}");
        moved = vec![(partition, 1)];
    }
    assert_in_time!(began.elapsed() < TIME_MAX, "the records have waited for the rests' ends");

    // A seek and a fetch that does not wait both see a resting partition.
    cluster.produce(to(PARTITION_COUNT - 1, 0)).await.unwrap();
    moved.push((0, 0));
    let answer = fetched(&backend, fetch_request((id, RECORD_COUNT + 1), &moved)).await;
    let mut partitions = Vec::from_iter(told(&answer).into_iter().map(|it| it.0));
    partitions.sort_unstable();
    assert_eq!(partitions, [0, PARTITION_COUNT - 1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_and_a_subscription_get_each_record_at_once() {
    let rig = Rig::with_coordinator(&[("orders", PARTITION_COUNT.cast_unsigned())]).await;
    let mut member = Member::enter(&rig, start()).await;
    let mut read =
        Read::open(&rig.channel, consumer::ReadRequest { follow: true, ..orders() }).await;
    produce(&rig, 1, &["first"]).await;
    member.records(1).await;
    assert_eq!(read.next_records().await, ["1first"]);
    let began = Instant::now();
    for partition in partitions_in_turn() {
        let text = partition.to_string();
        produce(&rig, partition, &[&text]).await;
        assert_eq!(read.next_records().await, [format!("{partition}{text}")]);
        assert_eq!(member.records(1).await, [(partition, text)]);
    }
    assert_in_time!(began.elapsed() < TIME_MAX, "the records have waited for the rests' ends");
}
