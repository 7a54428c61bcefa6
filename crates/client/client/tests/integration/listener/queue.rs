//! Queues on the test broker, and on Apache Kafka.

use std::collections::BTreeMap;

use thalweg_client::admin::{GroupType, NewTopic};
use thalweg_client::{Client, Running};
use thalweg_testkit::{ApacheKafka, Operator as _, Server};

use super::*;

const MILLISECOND: Duration = Duration::from_millis(1);

/// An attempt's offset, with its delivery count when it begins and without one when it ends.
type Event = (i64, Option<u16>);

#[derive(Clone, Default)]
struct Attempts(Arc<Mutex<Vec<Event>>>);

impl Attempts {
    /// One member. `script` says for an offset and a delivery count how long the work takes, and whether it fails.
    async fn start(
        &self,
        broker: &TestBroker,
        workers: usize,
        script: fn(i64, u16) -> (Duration, bool),
    ) -> Running {
        broker.set_group_config("g", "share.auto.offset.reset", "earliest");
        let attempts = self.clone();
        let work = move |record: Text| {
            let (attempts, offset) = (attempts.clone(), record.offset.0);
            async move {
                attempts.0.lock().push((offset, record.delivery_count));
                let (time, fails) = script(offset, record.delivery_count.unwrap());
                sleep(time).await;
                attempts.0.lock().push((offset, None));
                fail_if(fails).await
            }
        };
        let builder = broker.client().await.queue("g", &texts("t"));
        builder.workers(workers, Order::Any).each(work).await.unwrap()
    }

    /// Sorted.
    fn begun(&self) -> Vec<(i64, u16)> {
        let mut begun: Vec<_> = self.0.lock().iter().filter_map(|it| Some((it.0, it.1?))).collect();
        begun.sort_unstable();
        begun
    }

    /// In a topic whose keys repeat every `keys` offsets, each attempt ended before the next of its key began, and none went back.
    fn assert_order(&self, keys: i64) {
        for key in 0..keys {
            let events: Vec<_> =
                self.0.lock().iter().copied().filter(|it| it.0 % keys == key).collect();
            let is_alone = events.chunks(2).all(|pair| pair[1] == (pair[0].0, None));
            assert!(is_alone && events.is_sorted_by_key(|it| it.0), "{events:?}");
        }
    }
}

/// The start and the lag of each partition.
async fn offsets(client: &Client) -> Vec<(i64, Option<i64>)> {
    let offsets = client.admin().list_share_group_offsets("g").await.unwrap();
    offsets.values().map(|offset| (offset.start.0, offset.lag)).collect()
}

/// Waits until the group has finished everything, and stops its members.
async fn drain(broker: &TestBroker, members: impl IntoIterator<Item = Running>) {
    let (client, began) = (broker.client().await, Instant::now());
    loop {
        sleep(SECOND).await;
        let offsets = offsets(&client).await;
        if !offsets.is_empty() && offsets.iter().all(|(_, lag)| *lag == Some(0)) {
            break;
        }
        assert!(began.elapsed() < 2 * MINUTE, "{offsets:?}");
    }
    for member in members {
        assert_eq!(member.stop(MINUTE).await.unwrap().cancelled, 0);
    }
}

/// Few heartbeats and short locks, so that little has to happen while a lock runs.
async fn broker_with_short_locks(keys: &str, versions_max: &[(Call, i16)]) -> TestBroker {
    let options = Options { heartbeat_interval: 5 * SECOND, ..Options::default() };
    let broker = TestBroker::start_with_versions(options, versions_max).await;
    broker.create_topic("t", 1);
    broker.set_group_config("g", "share.record.lock.duration.ms", "3000");
    keys.bytes().for_each(|key| _ = broker.append("t", 0, Some(&[key]), Some(b"v")));
    broker
}

fn once_each(count: i64) -> Vec<(i64, u16)> {
    (0..count).map(|offset| (offset, 1)).collect()
}

#[tokio::test(start_paused = true)]
async fn four_members_share_one_batch_of_one_partition() {
    let broker = broker_with(1, 0).await;
    let (producer, topic) = (broker.client().await.producer().build().await.unwrap(), texts("t"));
    for number in 0..40 {
        drop(producer.send(topic.keyless(&number.to_string())).await.unwrap());
    }
    producer.flush().await.unwrap();
    let (attempts, mut members) = (Attempts::default(), Vec::new());
    for _ in 0..4 {
        members.push(attempts.start(&broker, 1, |_, _| (100 * MILLISECOND, false)).await);
    }
    until("every member has worked", || members.iter().all(|it| it.figures().finished > 0)).await;
    drain(&broker, members).await;
    assert_eq!((attempts.begun(), broker.calls(Call::Produce)), (once_each(40), 1));
}

#[tokio::test(start_paused = true)]
async fn a_failing_record_is_delivered_up_to_the_limit_and_waits_for_its_dead_letter() {
    let (broker, attempts) = (broker_with_keys("abc").await, Attempts::default());
    broker.set_group_config("g", "share.delivery.count.limit", "3");
    broker.set_group_config("g", "errors.deadletterqueue.topic.name", "dlq.t");
    broker.set_group_config("g", "errors.deadletterqueue.copy.record.enable", "true");
    let member = attempts.start(&broker, 2, |offset, _| (MILLISECOND, offset == 1)).await;
    sleep(2 * SECOND).await;
    assert_eq!(offsets(&broker.client().await).await, [(1, Some(1))]);
    broker.create_topic("dlq.t", 1);
    drain(&broker, [member]).await;
    assert_eq!(attempts.begun(), [(0, 1), (1, 1), (1, 2), (1, 3), (2, 1)]);
    let [letter] = &broker.records("dlq.t")[..] else { panic!("not one letter") };
    assert_eq!(letter.key, Some("b".into()));
    assert!(letter.headers.contains(&("__dlq.errors.delivery.count".into(), Some("3".into()))));
}

#[tokio::test(start_paused = true)]
async fn order_by_key_holds_under_retries() {
    let (broker, attempts) = (broker_with_keys(&"abc".repeat(8)).await, Attempts::default());
    broker.set_group_config("g", "thalweg.share.order", "key");
    let script = |offset, count| (MILLISECOND * (30 - offset as u32), offset % 4 == 0 && count < 3);
    let members =
        [attempts.start(&broker, 4, script).await, attempts.start(&broker, 4, script).await];
    drain(&broker, members).await;
    attempts.assert_order(3);
    assert_eq!(attempts.begun().len(), 24 + 6 * 2);
}

#[tokio::test(start_paused = true)]
async fn one_key_does_not_wait_for_the_fetches_of_idle_workers() {
    let (broker, attempts) = (broker_with_keys(&"a".repeat(100)).await, Attempts::default());
    broker.set_group_config("g", "thalweg.share.order", "key");
    let member = attempts.start(&broker, 8, |_, _| (MILLISECOND, false)).await;
    until("the first record runs", || !attempts.begun().is_empty()).await;
    sleep(500 * MILLISECOND).await;
    assert_eq!(attempts.begun(), once_each(100));
    drain(&broker, [member]).await;
}

#[tokio::test(start_paused = true)]
async fn slow_work_keeps_its_record_and_those_that_wait_also_while_it_stops() {
    let (broker, attempts) = (broker_with_short_locks("ab", &[]).await, Attempts::default());
    let slow = attempts.start(&broker, 1, |_, _| (7 * SECOND, false)).await;
    sleep(SECOND).await;
    let idle = attempts.start(&broker, 1, |_, _| (MILLISECOND, false)).await;
    until("the second record runs", || attempts.begun().len() == 2).await;
    assert_eq!(slow.stop(MINUTE).await.unwrap().finished, 2);
    drain(&broker, [idle]).await;
    assert_eq!(attempts.begun(), once_each(2));
}

#[tokio::test(start_paused = true)]
async fn without_renewals_a_lock_ends_and_spoils_no_other_acknowledgement() {
    let first_versions = [(Call::ShareFetch, 1), (Call::ShareAcknowledge, 1)];
    for (versions, renews) in [(&first_versions[..], "true"), (&[], "false")] {
        let (broker, attempts) =
            (broker_with_short_locks("a", versions).await, Attempts::default());
        broker.set_group_config("g", "share.renew.acknowledge.enable", renews);
        // A record whose lock ends gets its letter at once.
        broker.set_group_config("g", "share.delivery.count.limit", "1");
        broker.set_group_config("g", "errors.deadletterqueue.topic.name", "dlq.t");
        broker.create_topic("dlq.t", 1);
        let script = |offset, _| (MILLISECOND * if offset == 0 { 4_500 } else { 1_000 }, false);
        let member = attempts.start(&broker, 3, script).await;
        sleep(3_300 * MILLISECOND).await;
        broker.append("t", 0, None, None);
        until("the second record runs", || attempts.begun().len() == 2).await;
        // The work on both ends during this fetch, so their acknowledgements share a request.
        broker.once(Call::ShareFetch, Fault::Delay(2 * SECOND));
        sleep(4 * SECOND).await;
        drain(&broker, [member]).await;
        assert_eq!((attempts.begun(), broker.records("dlq.t").len()), (once_each(2), 1));
    }
}

#[tokio::test(start_paused = true)]
async fn moves_and_broken_connections_lose_nothing_and_repeat_nothing_with_order_by_key() {
    for order in ["none", "key"] {
        let broker = broker_with_short_locks(&"abc".repeat(10), &[]).await;
        broker.set_group_config("g", "thalweg.share.order", order);
        let attempts = Attempts::default();
        let script = |offset, _| (MILLISECOND * if offset == 0 { 8_000 } else { 700 }, false);
        let members =
            [attempts.start(&broker, 2, script).await, attempts.start(&broker, 2, script).await];
        let troubles: [fn(&TestBroker); 5] = [
            |broker| broker.move_leader("t", 0),
            TestBroker::move_coordinator,
            TestBroker::disconnect,
            |broker| broker.once(Call::ShareAcknowledge, Fault::CloseAfterApplying),
            |broker| broker.stop_node(broker.leader("t", 0)),
        ];
        for trouble in troubles {
            sleep(SECOND).await;
            trouble(&broker);
        }
        drain(&broker, members).await;
        let mut begun = attempts.begun();
        if order == "key" {
            attempts.assert_order(3);
        } else {
            begun.dedup_by_key(|(offset, _)| *offset);
        }
        assert!(begun.iter().map(|(offset, _)| *offset).eq(0..30), "{order}: {begun:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_admin_describes_resets_and_deletes_a_share_group() {
    let (broker, attempts) = (broker_with(2, 3).await, Attempts::default());
    let (client, quick) = (broker.client().await, |_, _| (MILLISECOND, false));
    let (admin, member) = (client.admin(), attempts.start(&broker, 1, quick).await);
    sleep(SECOND).await;
    broker.move_coordinator();
    let groups = admin.describe_share_groups(&["g", "none"]).await;
    let group = groups["g"].as_ref().unwrap();
    assert_eq!((group.group_type, group.state.as_str()), (GroupType::Share, "Stable"));
    assert_eq!(group.members[0].assignment, [partition(0), partition(1)]);
    assert_eq!(groups["none"].as_ref().unwrap_err().code, Some(ErrorCode::GroupIdNotFound));
    let reset = [(partition(0), Offset(1))];
    let refused = admin.alter_share_group_offsets("g", &reset).await.all().unwrap_err();
    assert_eq!(refused.code, Some(ErrorCode::NonEmptyGroup));
    drain(&broker, [member]).await;

    admin.alter_share_group_offsets("g", &reset).await.all().unwrap();
    assert_eq!(offsets(&client).await, [(1, Some(2)), (3, Some(0))]);
    drain(&broker, [attempts.start(&broker, 1, quick).await]).await;
    assert_eq!(attempts.begun().len(), 6 + 2);

    let deleted = admin.delete_share_group_offsets("g", &["t", "none"]).await;
    assert_eq!((deleted["t"].is_ok(), deleted["none"].is_ok()), (true, false));
    assert_eq!(offsets(&client).await, []);
    admin.delete_groups(&["g"]).await.all().unwrap();
}

#[tokio::test]
#[ignore = "measures; part of make soak"]
async fn one_ordered_key_on_a_real_server() {
    const RECORDS: u32 = 2_000;
    let Some(server) = Server::start("client queue: one key") else { return };
    server.ok("queue create g --topic t --order-by-key");
    let client = Client::connect(&server.kafka().to_string()).await.unwrap();
    let (producer, topic, text) =
        (client.producer().build().await.unwrap(), texts("t"), "a".to_owned());
    for _ in 0..RECORDS {
        drop(producer.send(topic.record(&text, &text)).await.unwrap());
    }
    producer.flush().await.unwrap();
    let (queue, began) = (client.queue("g", &topic).workers(8, Order::Any), Instant::now());
    let running = queue.each(async |_| Ok(())).await.unwrap();
    until("all are finished", || running.figures().finished == u64::from(RECORDS)).await;
    let rate = f64::from(RECORDS) / began.elapsed().as_secs_f64();
    println!("{rate:.0} records a second");
    assert!(rate > 40.0, "a wait of 50 ms for each record would allow 20");
}

#[tokio::test]
#[ignore = "starts Apache Kafka"]
async fn records_are_accepted_released_and_given_up() {
    let Some(kafka) = ApacheKafka::start("client queue", &[]) else { return };
    let client = Client::connect(&kafka.bootstrap()).await.unwrap();
    client.admin().create_topics(&[NewTopic::new("t").partitions(2)]).await.all().unwrap();
    let deliveries = Arc::new(Mutex::new(BTreeMap::<String, Vec<u16>>::new()));
    let start = async || {
        let deliveries = Arc::clone(&deliveries);
        let work = move |record: Text| {
            let (value, count) = (record.value.unwrap(), record.delivery_count.unwrap());
            deliveries.lock().entry(value.clone()).or_default().push(count);
            match value.as_str() {
                "13" => std::future::ready(Err(WorkError::permanent("never"))),
                _ => fail_if(value.ends_with('7') && count < 3),
            }
        };
        let builder = client.queue("g", &texts("t")).concurrency(2).workers(4, Order::Any);
        builder.retry(Retry::server().dead_letter("dead")).each(work).await.unwrap()
    };
    let (producer, topic) = (client.producer().build().await.unwrap(), texts("t"));
    // A new share group starts at the end, so records are sent to each partition until one arrives.
    let await_service = async |name: &str| {
        for index in 0..2 {
            let (probe, began) = (format!("{name} {index}"), Instant::now());
            while !deliveries.lock().contains_key(&probe) {
                assert!(began.elapsed() < 2 * MINUTE, "no {probe}");
                producer.send(topic.keyless(&probe).partition(index)).await.unwrap().await.unwrap();
                sleep(SECOND).await;
            }
        }
    };
    let running = start().await;
    await_service("first").await;

    let sender = client.producer().set("transactional.id", "x").unwrap().build().await.unwrap();
    let transaction = sender.begin().await.unwrap();
    for value in (0..200).map(|number| number.to_string()) {
        drop(transaction.send(topic.record(&value, &value)).await.unwrap());
    }
    transaction.commit().await.unwrap();
    let expected = |number: u32| if number % 10 == 7 { vec![1, 2, 3] } else { vec![1] };
    let is_complete = || {
        (0..200).all(|number| deliveries.lock().get(&number.to_string()) == Some(&expected(number)))
    };
    until("every record was delivered as often as it should", is_complete).await;
    assert_eq!(running.stop(MINUTE).await.unwrap().dead_letters, 1);

    // Records without an acknowledgement would come again before these.
    let running = start().await;
    await_service("second").await;
    running.stop(MINUTE).await.unwrap();
    assert!(is_complete());
}

#[tokio::test]
#[ignore = "starts Apache Kafka"]
async fn apache_kafka_takes_renewals_admin_calls_and_a_new_session() {
    let locks = ["group.share.min.record.lock.duration.ms", "group.share.record.lock.duration.ms"];
    let Some(kafka) = ApacheKafka::start("client renewals", &locks.map(|name| (name, "3000")))
    else {
        return;
    };
    let client = Client::connect(&kafka.bootstrap()).await.unwrap();
    let (admin, producer) = (client.admin(), client.producer().build().await.unwrap());
    admin.create_topics(&[NewTopic::new("t").partitions(1)]).await.all().unwrap();
    producer.send(texts("t").keyless(&"slow".to_owned())).await.unwrap().await.unwrap();
    admin.alter_share_group_offsets("g", &[(partition(0), Offset(0))]).await.all().unwrap();
    let work = async |_| {
        sleep(8 * SECOND).await;
        Ok(())
    };
    // With one worker it does not fetch meanwhile, so only renewals can keep the lock.
    let running = client.queue("g", &texts("t")).each(work).await.unwrap();
    until("the work has ended", || running.figures().finished > 0).await;
    let groups = admin.describe_share_groups(&["g"]).await.all().unwrap();
    assert_eq!(groups["g"].members[0].assignment, [partition(0)]);
    sleep(SECOND).await;
    assert_eq!(running.stop(MINUTE).await.unwrap().finished, 1);
    // Kafka stores the start later than the lag.
    assert_eq!(offsets(&client).await[0].1, Some(0));
    admin.delete_share_group_offsets("g", &["t"]).await.all().unwrap();

    // The session's connection closes during the work, and Kafka forgets the lock.
    let builder = Client::builder(&kafka.bootstrap()).set("connections.max.idle.ms", "500");
    let client = builder.unwrap().connect().await.unwrap();
    admin.alter_share_group_offsets("g", &[(partition(0), Offset(0))]).await.all().unwrap();
    let work = async |record: Text| {
        sleep(2 * SECOND * u32::from(record.delivery_count == Some(1))).await;
        Ok(())
    };
    let running = client.queue("g", &texts("t")).each(work).await.unwrap();
    until("the record has come again", || running.figures().finished > 1).await;
}
