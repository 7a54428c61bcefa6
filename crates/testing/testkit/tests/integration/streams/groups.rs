//! Streams groups, with members that speak the protocol themselves: permissions, internal topics, and what tools show.

use std::time::{Duration, Instant};

use thalweg_kafka::messages::streams_group_heartbeat::{
    AssignedTasks, KeyValue, OwnedTasks, Subtopology, TopicInfo, Topology,
};
use thalweg_kafka::messages::{
    CreateTopicsRequest, CreateTopicsResponse, FindCoordinatorRequest, FindCoordinatorResponse,
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse, create_topics::CreatableTopic,
};
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, Rules, SecureServer};
use thalweg_testkit::wire::Connection;
use thalweg_testkit::{ApacheKafka, Operator, Server, finish};
use thalweg_types::ErrorCode;
use thalweg_types::access::Operation::{Create, Describe, Read};
use tokio::time::sleep;

const PASSWORD: &str = "only-for-this-test";
const PATIENCE: Duration = Duration::from_secs(120);

/// A member that takes what it is given at once.
struct Member {
    connection: Connection,
    request: StreamsGroupHeartbeatRequest,
    tasks: usize,
    due: Instant,
}

/// Each subtopology reads `input`, and has the given changelogs.
fn topology(subtopologies: usize, changelogs: &[TopicInfo]) -> Topology {
    let part = |number: usize| Subtopology {
        subtopology_id: number.to_string().into(),
        source_topics: vec!["input".into()],
        state_changelog_topics: changelogs.to_vec(),
        ..Default::default()
    };
    Topology { epoch: 0, subtopologies: (0..subtopologies).map(part).collect() }
}

fn changelog(name: &str, policy: &str) -> TopicInfo {
    let config = KeyValue { key: "cleanup.policy".into(), value: policy.into() };
    TopicInfo { name: name.into(), topic_configs: vec![config], ..Default::default() }
}

impl Member {
    async fn new(mut connection: Connection, group: &str, id: &str, topology: Topology) -> Self {
        let find = FindCoordinatorRequest { key: group.into(), ..Default::default() };
        let _: FindCoordinatorResponse =
            connection.call(3, find).await.expect("the server answers");
        let request = StreamsGroupHeartbeatRequest {
            group_id: group.into(),
            member_id: id.into(),
            process_id: Some(id.into()),
            rebalance_timeout_ms: 60_000,
            topology: Some(topology),
            active_tasks: Some(Vec::new()),
            standby_tasks: Some(Vec::new()),
            warmup_tasks: Some(Vec::new()),
            ..Default::default()
        };
        Self { connection, request, tasks: 0, due: Instant::now() }
    }

    /// One heartbeat, once a coordinator answers. As in Kafka's client, the next one is due at once if the tasks have changed.
    async fn beat(&mut self) -> StreamsGroupHeartbeatResponse {
        let start = Instant::now();
        let response = loop {
            let response: StreamsGroupHeartbeatResponse =
                self.connection.call(1, self.request.clone()).await.expect("the server answers");
            match ErrorCode::from_code(response.error_code).expect("a known code") {
                ErrorCode::None => break response,
                code if code.is_retriable() && start.elapsed() < PATIENCE => {
                    sleep(Duration::from_millis(50)).await
                }
                _ => return response,
            }
        };
        assert_eq!(response.thalweg_missing_topics, [], "that field is only for nodes");
        let owned = |lists: &Option<Vec<AssignedTasks>>| {
            let list = |it: &AssignedTasks| OwnedTasks {
                subtopology_id: it.subtopology_id.clone(),
                partitions: it.partitions.clone(),
            };
            lists.as_ref().map(|lists| lists.iter().map(list).collect())
        };
        let (request, before) = (&mut self.request, self.tasks);
        (request.member_epoch, request.topology) = (response.member_epoch, None);
        request.active_tasks = owned(&response.active_tasks);
        request.standby_tasks = owned(&response.standby_tasks);
        request.warmup_tasks = owned(&response.warmup_tasks);
        if let Some(lists) = &response.active_tasks {
            self.tasks = lists.iter().map(|list| list.partitions.len()).sum();
        }
        let pause_ms = if self.tasks == before { response.heartbeat_interval_ms } else { 0 };
        self.due = Instant::now() + Duration::from_millis(pause_ms.unsigned_abs().into());
        response
    }

    async fn status(&mut self) -> String {
        let response = self.beat().await;
        assert_eq!(response.error_code, 0, "{response:?}");
        response.status.iter().flatten().map(|status| status.status_detail.as_str()).collect()
    }
}

#[tokio::test]
async fn internal_topics_are_created_as_the_client_and_a_group_that_is_not_ready_says_why() {
    let Some(secure) = SecureServer::start("streams groups") else { return };
    secure.set_password("alice", PASSWORD).await;
    let mut rules = Rules::new(secure.log_in(ADMIN, ADMIN_PASSWORD).await, "alice");
    let run = |user, password, line: &str| {
        finish(&mut secure.command(user, password, &Vec::from_iter(line.split(' '))), b"")
    };
    let admin = |line: &str| run(ADMIN, ADMIN_PASSWORD, line);
    let join = async |group, changelogs: &[TopicInfo]| {
        Member::new(secure.log_in("alice", PASSWORD).await, group, "m", topology(1, changelogs))
            .await
    };
    admin("config set cluster group.streams.initial.rebalance.delay.ms=0").expect_success();
    let logs = [changelog("log-a", "compact"), changelog("log-b", "compact")];
    let mut rights = vec![Read.on_group("app"), Read.on_group("bad"), Read.on_topic("input")];
    rights.extend([Describe.on_topic("log-a"), Create.on_topic("log-a")]);
    rules.set(&rights, &[]).await;

    let mut member = join("app", &logs).await;
    assert_eq!(member.beat().await.error_code, ErrorCode::TopicAuthorizationFailed.code());
    admin("group describe app").expect_failure();

    rights.extend([
        Describe.on_topic("log-b"),
        Describe.on_topic("log-c"),
        Create.on_topic("log-c"),
    ]);
    rights.push(Describe.on_topic("__consumer_offsets"));
    rules.set(&rights, &[]).await;
    let reason = "source topics are missing: input";
    assert!(member.status().await.contains(reason));
    assert!(admin("group list --state not-ready --type streams").expect_success().contains("app"));
    for command in ["describe app", "lag app", "diagnose app --watch 1s"] {
        let shown = admin(&format!("group {command}"));
        assert!(
            (shown.stderr + &String::from_utf8_lossy(&shown.stdout)).contains(reason),
            "{command}"
        );
    }

    admin("topic create input --partitions 3").expect_success();
    let status = member.status().await;
    assert!(status.contains("creating them failed") && status.contains("Create"), "{status}");
    let status = join("bad", &[changelog("log-c", "shred")]).await.status().await;
    assert!(status.contains("log-c: ") && status.contains("cleanup.policy"), "{status}");
    let refused = join("bad", &[changelog("__consumer_offsets", "delete")]).await.beat().await;
    assert_eq!(refused.error_code, ErrorCode::StreamsInvalidTopology.code());
    assert!(!admin("topic list").expect_success().contains("log-"));

    rights.push(Create.on_topic("log-b"));
    rules.set(&rights, &[]).await;
    member.status().await;
    assert_eq!((member.status().await, member.tasks), (String::new(), 3));
    assert!(admin("config describe topic log-b").expect_success().contains("compact"));

    // A user who may not see one topic of the topology does not get its name.
    rules.set(&rights[..3], &[]).await;
    let request =
        StreamsGroupDescribeRequest { group_ids: vec!["app".into()], ..Default::default() };
    let described: StreamsGroupDescribeResponse = member.connection.call(1, request).await.unwrap();
    assert_eq!(described.groups[0].error_code, ErrorCode::TopicAuthorizationFailed.code());
    run("alice", PASSWORD, "group describe app").expect_failure();
    let lag = run("alice", PASSWORD, "group lag bad");
    assert!(!(lag.stderr + &String::from_utf8_lossy(&lag.stdout)).contains("log-c"));
}

/// Members arrive one by one. Returns the time from each arrival until all 1,000 tasks run, evenly spread.
async fn arrivals(address: String) -> Vec<Duration> {
    const TASKS: usize = 1_000;
    let connect = async || Connection::open(&address, "test").await.expect("the server answers");
    let input = CreatableTopic {
        name: "input".into(),
        num_partitions: 100,
        replication_factor: 1,
        ..Default::default()
    };
    let create = CreateTopicsRequest { topics: vec![input], ..Default::default() };
    let _: CreateTopicsResponse =
        connect().await.call(7, create).await.expect("the server answers");
    let (mut members, mut times) = (Vec::<Member>::new(), Vec::new());
    for number in 0..12 {
        members.push(
            Member::new(connect().await, "app", &format!("m{number}"), topology(10, &[])).await,
        );
        let (start, share, mut settled) = (Instant::now(), TASKS / members.len(), None);
        // The next one arrives at another point of the heartbeat interval.
        let rest = Duration::from_millis(1_100 + number * 1_700 % 5_000);
        while settled.is_none_or(|settled| start.elapsed() < settled + rest) {
            assert!(start.elapsed() < PATIENCE, "the group does not settle");
            for member in members.iter_mut().filter(|member| member.due <= Instant::now()) {
                member.status().await;
            }
            let is_even = members.iter().all(|member| (share..=share + 1).contains(&member.tasks));
            if is_even && members.iter().map(|member| member.tasks).sum::<usize>() == TASKS {
                settled.get_or_insert_with(|| start.elapsed());
            }
            sleep(Duration::from_millis(10)).await;
        }
        times.extend(settled.filter(|_| number > 1));
    }
    times.sort();
    times
}

#[tokio::test]
#[ignore = "it takes minutes; `make soak` runs it"]
async fn with_a_thousand_tasks_an_arrival_is_settled_no_later_than_on_kafka() {
    let test = "streams groups beside Kafka";
    let Some(kafka) = ApacheKafka::start(test, &[]) else { return };
    let Some(server) = Server::start_with(test, &[]) else { return };
    let (theirs, ours) =
        tokio::join!(arrivals(kafka.bootstrap()), arrivals(server.kafka().to_string()));
    println!("Kafka: {theirs:.1?}\nThalweg: {ours:.1?}");
    assert_eq!(server.json("group describe app")[0]["members"].as_array().map(Vec::len), Some(12));
    assert!(ours.iter().sum::<Duration>() <= theirs.iter().sum::<Duration>());
}
