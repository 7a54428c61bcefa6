//! How administrative calls retry and fail. `suite/admin.rs` makes each of them on real servers.

use std::time::Duration;

use thalweg_client::admin::{ConfigResource, IsolationLevel, NewTopic, OffsetSpec};
use thalweg_client::{ErrorCode, ErrorKind, Offset, Outcome, Topic};
use thalweg_test_broker::{Call, Fault, Options, TestBroker};
use tokio::time::Instant;

#[tokio::test(start_paused = true)]
async fn each_item_has_its_own_result() {
    let broker = TestBroker::start().await;
    broker.create_topic("old", 1);
    let topics = [
        NewTopic::new("new").partitions(2),
        NewTopic::new("new").partitions(2),
        NewTopic::new("old"),
        NewTopic::new("a/b"),
        NewTopic::new("twice").partitions(1),
        NewTopic::new("twice").partitions(2),
    ];
    let admin = broker.client().await.admin();
    // A call can move to another task.
    let (results, admin) =
        tokio::spawn(async move { (admin.create_topics(&topics).await, admin) }).await.unwrap();

    let error = |name: &str| results[name].clone().unwrap_err();
    assert!(results["new"].is_ok());
    assert_eq!(
        (error("old").code, error("old").outcome),
        (Some(ErrorCode::TopicAlreadyExists), Outcome::NotApplied)
    );
    assert_eq!(error("a/b").code, Some(ErrorCode::InvalidTopicException));
    assert_eq!(error("twice").kind, ErrorKind::InvalidArgument);
    let listed = admin.list_topics().await.unwrap();
    let listed: Vec<_> = listed.iter().map(|it| (it.name.as_str(), it.partitions.len())).collect();
    assert_eq!(listed, [("new", 2), ("old", 1)]);
    assert_eq!(broker.calls(Call::CreateTopics), 1);
}

#[tokio::test(start_paused = true)]
async fn a_change_whose_response_was_lost_has_an_unknown_outcome() {
    let broker = TestBroker::start().await;
    let admin = broker.client().await.admin();
    broker.once(Call::CreateTopics, Fault::CloseAfterApplying);
    let error = admin.create_topics(&[NewTopic::new("t")]).await.all().unwrap_err();
    assert_eq!(
        (error.code, error.outcome),
        (Some(ErrorCode::TopicAlreadyExists), Outcome::Unknown)
    );
}

#[tokio::test(start_paused = true)]
async fn a_call_ends_at_its_time_limit_and_says_whether_it_was_applied() {
    let broker = TestBroker::start().await;
    let limit = Duration::from_secs(7);
    for (fault, outcome, reason) in [
        (Fault::Error(ErrorCode::NotController), Outcome::NotApplied, "NOT_CONTROLLER"),
        (Fault::Silent, Outcome::Unknown, "no response"),
    ] {
        broker.from_now(Call::DeleteTopics, fault);
        let (admin, begun) = (broker.client().await.admin().within(limit), Instant::now());
        let error = admin.delete_topics(&["t"]).await.all().unwrap_err();
        assert_eq!((error.kind, error.outcome), (ErrorKind::TimedOut, outcome), "{error}");
        assert!(error.message().contains(reason), "{error}");
        assert_eq!(begun.elapsed().as_secs(), limit.as_secs());
    }
}

#[tokio::test(start_paused = true)]
async fn calls_follow_leaders_and_coordinators_and_give_up_on_missing_partitions() {
    let broker = TestBroker::start().await;
    broker.create_topic("t", 3);
    broker.append("t", 1, None, Some(b"x"));
    let (admin, topic) = (broker.client().await.admin(), Topic::new("t").unwrap());
    admin.alter_group_offsets("g", &[(topic.partition(1), Offset(0))]).await.all().unwrap();

    broker.move_coordinator();
    admin.alter_group_offsets("g", &[(topic.partition(1), Offset(1))]).await.all().unwrap();
    assert_eq!(broker.committed("g", "t", 1), Some(Offset(1)));

    broker.stop_node(broker.leader("t", 1));
    broker.once(Call::ListOffsets, Fault::Error(ErrorCode::NotLeaderOrFollower));
    let (wanted, begun) =
        ([0, 1, 2, 3].map(|it| (topic.partition(it), OffsetSpec::Latest)), Instant::now());
    let ends = admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted).await.into_iter();
    let ends: Vec<_> =
        ends.map(|(_, end)| end.map(|it| it.unwrap().offset.0).map_err(|it| it.kind)).collect();
    assert_eq!(ends, [Ok(0), Ok(1), Ok(0), Err(ErrorKind::UnknownTopic)]);
    assert!(begun.elapsed() < Duration::from_secs(2));
}

#[tokio::test(start_paused = true)]
async fn an_old_broker_gets_its_own_default_counts() {
    let options = Options { partitions: 4, ..Options::default() };
    let broker = TestBroker::start_with_versions(options, &[(Call::CreateTopics, 3)]).await;
    let admin = broker.client().await.admin();
    let topics = [
        NewTopic::new("a").config("max.message.bytes", "500"),
        NewTopic::new("b").partitions(2),
        NewTopic::new("c").partitions(1).replication_factor(1),
    ];
    admin.create_topics(&topics).await.all().unwrap();
    let described = admin.describe_topics(&["a", "b", "c"]).await.all().unwrap();
    assert_eq!(described.values().map(|it| it.partitions.len()).collect::<Vec<_>>(), [4, 2, 1]);
    let topic = [ConfigResource::topic("a")];
    let configs = admin.describe_configs(&topic).await.all().unwrap();
    assert_eq!(configs[&topic[0]]["max.message.bytes"].value.as_deref(), Some("500"));

    broker.from_now(Call::DescribeConfigs, Fault::Error(ErrorCode::ClusterAuthorizationFailed));
    let error = admin.create_topics(&[NewTopic::new("d")]).await.all().unwrap_err();
    assert_eq!(error.kind, ErrorKind::Authorization);
    assert!(error.message().contains("give the topic's partitions"), "{error}");
}
