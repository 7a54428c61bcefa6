//! Take and Settle on one server: late, repeated and foreign settlements, records that never end well, and what operators see of them.

use std::time::{Duration, Instant, SystemTime};

use thalweg_proto::queue::v1::queue_client::QueueClient;
use thalweg_proto::queue::v1::{self as proto, Verdict};
use thalweg_rpc::Error;
use thalweg_testkit::network::{Fault, Party};
use thalweg_testkit::{Cluster, Operator as _, Server, Shape, cluster, finish, wait_until};
use thalweg_types::ErrorCode;
use tonic::transport::Channel;

use super::{FEW_PARTITIONS, NO_BACKOFF, NO_LETTERS, TAKES_LETTERS, configure, lag, produce};

/// A topic of one partition and a group, both with the same name.
pub(super) struct Queue<'a> {
    server: &'a Server,
    name: &'static str,
    pub(super) runtime: tokio::runtime::Runtime,
    pub(super) client: QueueClient<Channel>,
}

impl<'a> Queue<'a> {
    pub(super) fn new(
        server: &'a Server,
        name: &'static str,
        configs: &str,
        lines: &[&str],
    ) -> Self {
        server.ok(&format!("topic create {name} --partitions 1 --if-not-exists"));
        configure(server, name, configs);
        produce(server, name, lines);
        Self::at(server, name)
    }

    /// Creates and configures nothing.
    pub(super) fn at(server: &'a Server, name: &'static str) -> Self {
        // It has threads of its own, which answer the server's pings between two calls.
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let channel = runtime.block_on(async { thalweg_rpc::channel(&server.grpc().to_string()) });
        Self { server, name, runtime, client: QueueClient::new(channel.expect("an address")) }
    }

    pub(super) fn try_take(
        &self,
        request: proto::TakeRequest,
    ) -> Result<Vec<proto::Delivery>, ErrorCode> {
        let taken = self.runtime.block_on(self.client.clone().take(request));
        taken
            .map(|response| response.into_inner().deliveries)
            .map_err(|status| Error::from(status).code)
    }

    pub(super) fn request(&self, max_records: u32, max_wait_ms: u32) -> proto::TakeRequest {
        proto::TakeRequest {
            group_id: self.name.into(),
            topics: vec![self.name.into()],
            max_records,
            max_bytes: 0,
            max_wait_ms,
        }
    }

    /// Waits for records.
    pub(super) fn take(&self, max_records: u32) -> Vec<proto::Delivery> {
        self.try_take(self.request(max_records, 30_000)).expect("an answer")
    }

    pub(super) fn assert_nothing_to_take(&self) {
        assert_eq!(self.try_take(self.request(10, 0)), Ok(Vec::new()));
    }

    pub(super) fn settle_with(&self, settlement: proto::Settlement) -> Option<ErrorCode> {
        let request =
            proto::SettleRequest { group_id: self.name.into(), settlements: vec![settlement] };
        let mut results = self
            .runtime
            .block_on(self.client.clone().settle(request))
            .expect("an answer")
            .into_inner()
            .results;
        results.remove(0).error.map(|error| Error::from_detail(error).code)
    }

    pub(super) fn settle(&self, delivery: &proto::Delivery, verdict: Verdict) -> Option<ErrorCode> {
        self.settle_with(with!(proto::Settlement {
            token: delivery.token.clone(),
            verdict: verdict.into()
        }))
    }

    fn diagnosis(&self) -> String {
        let line = format!("group diagnose {} --watch 300ms", self.name);
        String::from_utf8_lossy(&finish(&mut self.server.command_of(&line), b"").stdout)
            .into_owned()
    }
}

/// Offsets and delivery counts.
pub(super) fn shown(deliveries: &[proto::Delivery]) -> Vec<(i64, u32)> {
    deliveries
        .iter()
        .map(|it| (it.record.as_ref().map_or(-1, |record| record.offset), it.delivery_count))
        .collect()
}

fn metric(server: &Server, name: &str) -> f64 {
    let metrics = cluster::get(server.http(), "/metrics").expect("it answers");
    metrics
        .lines()
        .find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
        .unwrap_or_else(|| panic!("no {name}"))
}

#[test]
fn settlements_that_are_late_repeated_or_wrong_change_nothing() {
    let Some(server) = Server::start_with("queues::settlements", &FEW_PARTITIONS) else { return };
    let queue = Queue::new(&server, "late", "share.record.lock.duration.ms=1000", &["a:0"]);
    let (first, second) = (queue.take(1), queue.take(1));
    assert_eq!(
        (shown(&first), shown(&second)),
        (vec![(0, 1)], vec![(0, 2)]),
        "a worker that never answers"
    );
    configure(&server, "late", "share.record.lock.duration.ms=60000");
    assert_eq!(queue.settle(&first[0], Verdict::Accept), Some(ErrorCode::InvalidRecordState));

    let queue = Queue::new(&server, "wrong", "", &["a:0", "b:1"]);
    let taken = queue.take(1).remove(0);
    assert_eq!(queue.settle(&taken, Verdict::Unspecified), Some(ErrorCode::InvalidRequest));
    assert_eq!(
        queue.settle(&first[0], Verdict::Accept),
        Some(ErrorCode::InvalidRecordState),
        "another group's"
    );
    configure(&server, "other", "thalweg.share.order=key");
    let other = Queue { name: "other", ..Queue::new(&server, "wrong", "", &[]) };
    assert_eq!(other.settle(&taken, Verdict::Accept), Some(ErrorCode::InvalidRecordState));
    assert!(!server.ok("group list").contains("other"), "a refused verdict has created its group");
    let accept =
        with!(proto::Settlement { token: taken.token.clone(), verdict: Verdict::Accept.into() });
    for wrong in [
        proto::Settlement { token: "nonsense".into(), ..accept.clone() },
        proto::Settlement { delay_ms: Some(1), ..accept },
    ] {
        assert_eq!(queue.settle_with(wrong), Some(ErrorCode::InvalidRequest));
    }
    assert_eq!(
        [Verdict::Renew, Verdict::Accept].map(|verdict| queue.settle(&taken, verdict)),
        [None; 2]
    );
    assert_eq!(queue.settle(&taken, Verdict::Release), Some(ErrorCode::InvalidRecordState));
    assert_eq!((lag(&server, "wrong"), shown(&queue.take(10))), (Some(1), vec![(1, 1)]));

    server.ok("consume wrong --group readers --count 1");
    let refused = |change: fn(&mut proto::TakeRequest)| {
        let mut request = queue.request(1, 0);
        change(&mut request);
        queue.try_take(request).err()
    };
    assert_eq!(refused(|it| it.group_id = "readers".into()), Some(ErrorCode::GroupIdNotFound));
    assert_eq!(refused(|it| it.group_id.clear()), Some(ErrorCode::InvalidGroupId));
    assert_eq!(
        refused(|it| it.topics.push("missing".into())),
        Some(ErrorCode::UnknownTopicOrPartition)
    );
    assert_eq!(refused(|it| it.max_records = 10_001), Some(ErrorCode::InvalidRequest));
}

#[test]
fn progress_survives_a_crash_and_can_be_reset() {
    let Some(mut server) = Server::start_with("queues::crash", &FEW_PARTITIONS) else { return };
    let queue = Queue::new(&server, "jobs", NO_BACKOFF, &["a:0", "b:1", "c:2", "d:3"]);
    let taken = queue.take(3);
    assert_eq!(
        (queue.settle(&taken[1], Verdict::Accept), queue.settle(&taken[2], Verdict::Release)),
        (None, None)
    );
    drop(queue);
    server.kill();
    server.restart();
    let queue = Queue::new(&server, "jobs", "", &[]);
    let offsets: Vec<_> = shown(&queue.take(10)).into_iter().map(|(offset, _)| offset).collect();
    assert_eq!(offsets, [0, 2, 3]);

    server.ok("group reset jobs --to 1");
    assert_eq!(shown(&queue.take(10)), [(1, 1), (2, 1), (3, 1)]);
    server.ok("group delete-offsets jobs --topic jobs");
    assert_eq!(server.ok("consume jobs --queue jobs --count 4"), "0\n1\n2\n3\n");
    assert_eq!(
        (lag(&server, "jobs"), &server.json("group list --type share")[0]["group"]),
        (Some(0), &"jobs".into())
    );
    server.ok("group delete jobs");
    assert_eq!(shown(&queue.take(1)), [(0, 1)]);
}

#[test]
fn a_delayed_record_holds_up_only_its_own_key() {
    let Some(server) = Server::start_with("queues::order", &FEW_PARTITIONS) else { return };
    let queue = Queue::new(
        &server,
        "keyed",
        "thalweg.share.order=key",
        &["hot:0", "hot:1", "cold:2", "hot:3", "cold:4"],
    );
    let taken = queue.take(10);
    assert_eq!(shown(&taken), [(0, 1), (2, 1)]);
    let later = with!(proto::Settlement {
        token: taken[0].token.clone(),
        verdict: Verdict::Release.into(),
        delay_ms: Some(3_600_000)
    });
    assert_eq!((queue.settle_with(later), queue.settle(&taken[1], Verdict::Accept)), (None, None));
    assert_eq!(shown(&queue.take(10)), [(4, 1)]);
    queue.assert_nothing_to_take();
    let window = &server.json("group lag keyed")[0]["partitions"][0]["queue"];
    assert_eq!(
        ["held", "delayed", "blocked"].map(|state| window[format!("{state}_records")].as_i64()),
        [Some(1), Some(1), Some(2)]
    );
    assert!(
        queue.diagnosis().starts_with("blocked-key\n  The record at offset 0 of keyed-0"),
        "{}",
        queue.diagnosis()
    );
    let warning =
        finish(&mut server.command_of("topic add-partitions keyed --partitions 2"), b"").stderr;
    assert!(warning.contains("share group keyed keeps order by key"), "{warning}");

    let queue = Queue::new(&server, "timed", "thalweg.share.schedule=true", &[]);
    let (begun, now) =
        (Instant::now(), SystemTime::UNIX_EPOCH.elapsed().expect("it is after 1970"));
    let line = format!("produce timed --header thalweg.deliver.at={}", now.as_millis() + 1_500);
    finish(&mut server.command_of(&line), b"later").expect_success();
    assert_eq!(shown(&queue.take(10)), [(0, 1)]);
    assert!(begun.elapsed() > Duration::from_millis(1_490));
}

#[test]
fn delayed_records_fill_a_window_of_bounded_size() {
    let Some(server) = Server::start_with("queues::full", &FEW_PARTITIONS) else { return };
    let queue = Queue::new(&server, "far", "thalweg.share.schedule=true", &[]);
    let line = "produce far --compression lz4 --header thalweg.deliver.at=99999999999999";
    finish(&mut server.command_of(line), &vec![b'\n'; 150_000]).expect_success();
    wait_until("the window is full", || {
        queue.assert_nothing_to_take();
        metric(&server, "thalweg_share_delayed_records") >= 100_000.0
    });
    assert_eq!(
        (metric(&server, "thalweg_share_delayed_records"), lag(&server, "far")),
        (100_000.0, Some(0))
    );
    assert!(queue.diagnosis().starts_with("full-window"), "{}", queue.diagnosis());

    server.ok("topic delete-records far --all");
    produce(&server, "far", ["a:now"]);
    assert_eq!(shown(&queue.take(10)), [(150_000, 1)]);
    assert_eq!(metric(&server, "thalweg_share_deleted_records_total"), 150_000.0);
}

#[test]
fn a_dead_letter_waits_for_its_topic_and_is_sent_back() {
    let Some(server) = Server::start_with("queues::letters", &FEW_PARTITIONS) else { return };
    let configs = format!("share.delivery.count.limit=2 {NO_BACKOFF} {NO_LETTERS}");
    let queue = Queue::new(&server, "jobs", &configs, &["a:poison", "b:gone"]);
    assert_eq!(queue.settle(&queue.take(1)[0], Verdict::Release), None);
    configure(&server, "jobs", "errors.deadletterqueue.topic.name=dlq.jobs");
    assert_eq!(queue.settle(&queue.take(1)[0], Verdict::Release), None);
    let reject = with!(proto::Settlement {
        token: queue.take(1).remove(0).token,
        verdict: Verdict::Reject.into(),
        cause: "no such customer".into()
    });
    assert_eq!(queue.settle_with(reject), None);
    wait_until("the missing topic is noticed", || {
        queue.diagnosis().contains("dlq.jobs does not exist")
    });
    assert_eq!(
        (lag(&server, "jobs"), metric(&server, "thalweg_share_stuck_windows")),
        (Some(2), 1.0)
    );

    server.ok(&format!("topic create dlq.jobs {TAKES_LETTERS}"));
    wait_until("the letters are written", || lag(&server, "jobs") == Some(0));
    let mut letters: Vec<_> = server
        .json("dlq list jobs")
        .iter()
        .map(|it| format!("{} {} {}", it["offset"], it["deliveries"], it["cause"]))
        .collect();
    letters.sort();
    assert_eq!(
        letters,
        ["0 2 \"the delivery limit was reached, and it was released\"", "1 1 \"no such customer\""]
    );
    assert!(
        server.ok("dlq show jobs").contains("poison"),
        "a letter without a copy leads to its record"
    );
    assert_eq!(
        server.ok("dlq redrive jobs --dry-run"),
        "would write 2 records to jobs\ngroups that would get them: jobs\n"
    );

    server.ok("topic delete-records jobs --partition 0 --before 1");
    let refusal = finish(&mut server.command_of("dlq redrive jobs"), b"").expect_failure();
    assert!(refusal.contains("offset 0 of jobs-0 has no copy"), "{refusal}");
    assert_eq!(server.ok("dlq redrive jobs --skip-missing"), "wrote 1 record to jobs\n");
    assert_eq!(server.ok("dlq redrive jobs"), "wrote 0 records\n");
    assert_eq!(server.ok("consume jobs --from 2 --key-separator :"), "b:gone\n");

    assert_eq!(queue.settle(&queue.take(1)[0], Verdict::Reject), None);
    wait_until("the letter is written", || server.json("dlq list jobs").len() == 1);
    assert_eq!(
        (server.ok("dlq discard jobs"), server.json("dlq list jobs").len()),
        ("discarded 1 dead letter\n".into(), 0)
    );
}

#[test]
fn records_that_grow_beyond_the_response_use_up_no_delivery() {
    let Some(server) = Server::start_with("queues::compressed", &FEW_PARTITIONS) else { return };
    let queue = Queue::new(&server, "large", "", &[]);
    let lines = format!("{}\n", "x".repeat(100_000)).repeat(5);
    finish(&mut server.command_of("produce large --compression zstd"), lines.as_bytes())
        .expect_success();
    let take = || {
        shown(
            &queue
                .try_take(proto::TakeRequest { max_bytes: 250_000, ..queue.request(10, 30_000) })
                .expect("an answer"),
        )
    };
    assert_eq!(
        [take(), take(), take()],
        [vec![(0, 1), (1, 1)], vec![(2, 1), (3, 1)], vec![(4, 1)]]
    );
}

#[test]
fn a_partition_that_is_added_is_read_from_its_first_record() {
    let Some(server) = Server::start_with("queues::added", &FEW_PARTITIONS) else { return };
    let queue = Queue::new(&server, "jobs", "share.auto.offset.reset=latest", &["a:old"]);
    queue.assert_nothing_to_take();
    server.ok("topic add-partitions jobs --partitions 2");
    finish(&mut server.command_of("produce jobs --partition 1"), b"new").expect_success();
    assert_eq!(lag(&server, "jobs"), Some(1));
    let taken = queue.take(10);
    assert_eq!((shown(&taken), taken[0].partition), (vec![(0, 1)], 1));
}

#[test]
fn the_time_of_a_slow_store_is_no_part_of_the_lock() {
    let shape = Shape::new(1, 1, 1).coordinators(1).with(FEW_PARTITIONS[0].0, "1");
    let Some(cluster) = Cluster::start("queues::slow store", &shape) else { return };
    cluster.ok("queue create jobs --topic jobs --order-by-key --lock 60s");
    produce(&cluster, "jobs", ["a:0", "b:1"]);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let take = || {
        let request = with!(proto::TakeRequest {
            group_id: "jobs".into(),
            topics: vec!["jobs".into()],
            max_wait_ms: 30_000
        });
        runtime.block_on(async {
            let channel = thalweg_rpc::channel(&cluster.grpc(1).to_string()).expect("an address");
            QueueClient::new(channel).take(request).await.expect("an answer").into_inner().lock_ms
        })
    };
    assert!(take() <= 60_000);
    cluster.network().set(
        Party::Coordinator(1),
        Party::Broker(1),
        Fault::Lag(Duration::from_secs(1)),
    );
    assert!(take() <= 59_000);
}

#[test]
fn a_worker_keeps_its_locks_while_the_leaders_lease_is_in_doubt() {
    let shape = Shape::new(1, 2, 1).coordinators(1).with("broker.offsets_topic_partitions", "1");
    let Some(cluster) = Cluster::start("queues::lease in doubt", &shape) else { return };
    cluster.ok("queue create jobs --topic jobs --lock 60s");
    produce(&cluster, "jobs", ["a:0", "b:1"]);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let channel = runtime.block_on(async { thalweg_rpc::channel(&cluster.grpc(1).to_string()) });
    let client = QueueClient::new(channel.expect("an address"));
    let take = |max_wait_ms| {
        let (group_id, topics) = ("jobs".into(), vec!["jobs".into()]);
        let request = with!(proto::TakeRequest { group_id, topics, max_records: 2, max_wait_ms });
        let taken = runtime.block_on(client.clone().take(request));
        taken.map(|it| it.into_inner().deliveries).map_err(|status| Error::from(status).code)
    };
    let accept = |delivery: &proto::Delivery| {
        let (token, verdict) = (delivery.token.clone(), Verdict::Accept.into());
        let settlements = vec![with!(proto::Settlement { token, verdict })];
        let request = proto::SettleRequest { group_id: "jobs".into(), settlements };
        let settled = runtime.block_on(client.clone().settle(request)).expect("an answer");
        assert_eq!(settled.into_inner().results[0].error, None);
    };
    let held = take(30_000).expect("the jobs");
    assert_eq!(shown(&held), [(0, 1), (1, 1)]);

    cluster.pause(Party::Controller(1));
    wait_until("the leader is in doubt", || take(0) == Err(ErrorCode::LeaderNotAvailable));
    accept(&held[0]);
    cluster.resume(Party::Controller(1));
    wait_until("the leader is sure again", || {
        take(0).inspect(|taken| assert_eq!(shown(taken), [], "the lock was dropped")).is_ok()
    });
    accept(&held[1]);
}

#[test]
fn a_letter_needs_no_worker_and_outlasts_a_restart_and_a_reset() {
    let Some(mut server) = Server::start_with("queues::idle", &FEW_PARTITIONS) else { return };
    let letters = "errors.deadletterqueue.topic.name=dlq.late";
    let reject = |server: &Server, name| {
        let queue = Queue::new(server, name, NO_LETTERS, &["a:bad", "b:skipped"]);
        let taken = queue.take(1);
        configure(server, name, letters);
        assert_eq!(queue.settle(&taken[0], Verdict::Reject), None);
    };
    reject(&server, "restarted");
    server.kill();
    server.restart();
    reject(&server, "reset");
    server.ok("group reset reset --to latest");
    assert_eq!(lag(&server, "reset"), Some(1));
    server.ok(&format!("topic create dlq.late {TAKES_LETTERS}"));
    for (group, left) in [("restarted", 1), ("reset", 0)] {
        wait_until("the letter is written", || lag(&server, group) == Some(left));
        assert_eq!(server.json(&format!("dlq list {group}"))[0]["value"], "bad");
    }
}

#[test]
fn every_record_that_its_topic_took_can_die_and_a_letter_gets_none() {
    let Some(server) = Server::start_with("queues::large", &FEW_PARTITIONS) else { return };
    server.ok(&format!("topic create dlq.large {TAKES_LETTERS} --config max.message.bytes=5000"));
    let configs = "errors.deadletterqueue.topic.name=dlq.large errors.deadletterqueue.copy.record.enable=true";
    let queue = Queue::new(&server, "large", configs, &[]);
    for codec in ["zstd", "none"] {
        let line = format!("produce large --compression {codec}");
        finish(&mut server.command_of(&line), &[b'x'; 100_000]).expect_success();
        assert_eq!(queue.settle(&queue.take(1)[0], Verdict::Reject), None);
        wait_until("the letter is written", || lag(&server, "large") == Some(0));
    }
    assert_eq!(server.ok(r"consume dlq.large --format %S\n"), "100000\n-1\n");
    assert!(server.ok("dlq list large").contains("too large to copy"));

    let own = proto::TakeRequest { topics: vec!["dlq.large".into()], ..queue.request(10, 30_000) };
    for letter in queue.try_take(own).expect("an answer") {
        assert_eq!(queue.settle(&letter, Verdict::Reject), None);
    }
    wait_until("they are given up", || lag(&server, "large") == Some(0));
    assert_eq!(server.ok(r"consume dlq.large --format %o\n"), "0\n1\n");
}
