//! Altering configs.

use super::*;
use crate::StaticConfigs;
use crate::config::GroupConfig;

pub(super) fn alter(target: ConfigTarget, changes: &[(&str, Option<&str>)]) -> AlterConfigs {
    let changes = changes
        .iter()
        .map(|(name, value)| match value {
            Some(value) => {
                ConfigChange::Set { name: (*name).to_owned(), value: (*value).to_owned() }
            }
            None => ConfigChange::Delete { name: (*name).to_owned() },
        })
        .collect();
    alter_by(target, changes)
}

fn alter_by(target: ConfigTarget, changes: Vec<ConfigChange>) -> AlterConfigs {
    let alteration = ConfigAlteration { target, changes, replace: false };
    AlterConfigs { resources: vec![alteration], validate_only: false }
}

fn append(name: &str, items: &str) -> ConfigChange {
    ConfigChange::Append { name: name.to_owned(), items: items.to_owned() }
}

fn subtract(name: &str, items: &str) -> ConfigChange {
    ConfigChange::Subtract { name: name.to_owned(), items: items.to_owned() }
}

fn topic(name: &str) -> ConfigTarget {
    ConfigTarget::Topic(name.to_owned())
}

impl Cluster {
    pub(super) fn alter(&mut self, request: &AlterConfigs) -> Vec<ItemResult<AlteredResource>> {
        let decision = self.image.decide_alter_configs(request, &self.policy);
        self.commit(&decision.records);
        decision.response
    }
}

#[test]
fn a_config_is_set_and_taken_back() {
    let mut cluster = Cluster::of_brokers(1);
    let id = cluster.create_on("t", &[1], &[]);
    let resource = ConfigResource::Topic(id);
    assert!(cluster.alter(&alter(topic("t"), &[("retention.ms", Some("5"))]))[0].is_ok());
    assert_eq!(cluster.image.config(&resource, "retention.ms"), Some("5"));
    assert!(cluster.alter(&alter(topic("t"), &[("retention.ms", None)]))[0].is_ok());
    assert_eq!(cluster.image.config(&resource, "retention.ms"), None);
    let nothing = alter(topic("t"), &[("retention.ms", None)]);
    let decision = cluster.image.decide_alter_configs(&nothing, &cluster.policy);
    assert!(decision.records.is_empty(), "it is the default already");
}

#[test]
fn a_config_that_is_said_again_is_no_fact() {
    let mut cluster = Cluster::of_brokers(1);
    let id = cluster.create_on("t", &[1], &[("retention.ms", "5")]);
    let mut request = alter(topic("t"), &[("retention.ms", Some("5")), ("flush.ms", Some("6"))]);
    request.resources[0].replace = true;
    let decision = cluster.image.decide_alter_configs(&request, &cluster.policy);
    assert_eq!(decision.records.len(), 1, "{:?}", decision.records);
    cluster.commit(&decision.records);
    let configs: Vec<_> = cluster.image.configs(&ConfigResource::Topic(id)).collect();
    assert_eq!(configs, [("flush.ms", "6"), ("retention.ms", "5")]);
}

#[test]
fn a_list_is_appended_to_and_subtracted_from_as_it_holds_now() {
    let mut cluster = Cluster::of_brokers(1);
    let id = cluster.create_on("t", &[1], &[]);
    let resource = ConfigResource::Topic(id);
    let mut edit = |change| {
        let answer = cluster.alter(&alter_by(topic("t"), vec![change])).remove(0);
        let value = cluster.image.config(&resource, "cleanup.policy").map(str::to_owned);
        (answer.err().map(|error| error.code()), value)
    };
    let both = Some("delete,compact".to_owned());
    assert_eq!(edit(append("cleanup.policy", "compact")), (None, both.clone()), "to the default");
    assert_eq!(edit(append("cleanup.policy", " delete , compact")), (None, both));
    let compact = Some("compact".to_owned());
    assert_eq!(edit(subtract("cleanup.policy", "delete,nothing")), (None, compact.clone()));
    let refused = (Some(ErrorCode::InvalidConfig), compact);
    assert_eq!(edit(append("cleanup.policy", "shred")), refused);
    assert_eq!(edit(append("retention.ms", "1")), refused, "no list");
    assert_eq!(edit(subtract("cleanup.policy", "compact")), (None, Some(String::new())));
}

#[test]
fn a_list_does_not_grow_for_ever() {
    let mut cluster = Cluster::of_brokers(1);
    let id = cluster.create_on("t", &[1], &[]);
    let name = "leader.replication.throttled.replicas";
    let items = |from: i32| (from..from + 10_000).map(|at| format!("{at}:1,")).collect::<String>();
    let answers: Vec<_> = (0..6)
        .map(|round| {
            let change = append(name, &items(100_000 + round * 10_000));
            cluster.alter(&alter_by(topic("t"), vec![change])).remove(0).err()
        })
        .collect();
    let refused = answers.iter().flatten().map(|error| error.code()).collect::<Vec<_>>();
    assert_eq!(refused, [ErrorCode::InvalidConfig; 4], "ten thousand items have 90,000 bytes");
    let value = cluster.image.config(&ConfigResource::Topic(id), name).unwrap();
    assert_eq!(value.split(',').count(), 20_000);
}

#[test]
fn a_replacement_takes_back_what_it_does_not_name() {
    let mut cluster = Cluster::of_brokers(1);
    let id = cluster.create_on("t", &[1], &[("retention.ms", "5"), ("segment.ms", "6")]);
    let mut request = alter(topic("t"), &[("segment.ms", Some("7")), ("flush.ms", Some("8"))]);
    request.resources[0].replace = true;
    assert!(cluster.alter(&request)[0].is_ok());
    let configs: Vec<_> = cluster.image.configs(&ConfigResource::Topic(id)).collect();
    assert_eq!(configs, [("flush.ms", "8"), ("segment.ms", "7")]);

    let mut wrong = alter(topic("t"), &[("no.such", Some("1"))]);
    wrong.resources[0].replace = true;
    assert!(cluster.alter(&wrong)[0].is_err());
    assert_eq!(cluster.image.configs(&ConfigResource::Topic(id)).count(), 2, "all or nothing");
}

#[test]
fn a_resource_altered_twice_in_one_request_is_not_altered_at_all() {
    let mut cluster = Cluster::of_brokers(1);
    let id = cluster.create_on("t", &[1], &[]);
    cluster.create_on("other", &[1], &[]);
    let mut request = alter(topic("t"), &[("retention.ms", Some("5"))]);
    request.resources.push(request.resources[0].clone());
    request.resources.extend(alter(topic("other"), &[("retention.ms", Some("5"))]).resources);
    let answers = cluster.alter(&request);
    for answer in &answers[..2] {
        assert_eq!(answer.as_ref().unwrap_err().code(), ErrorCode::InvalidRequest);
    }
    assert!(answers[2].is_ok());
    assert_eq!(cluster.image.configs(&ConfigResource::Topic(id)).count(), 0);
}

#[test]
fn a_resource_is_altered_as_a_whole_or_not_at_all() {
    let mut cluster = Cluster::of_brokers(1);
    let id = cluster.create_on("t", &[1], &[]);
    let mixed = [("retention.ms", Some("5")), ("no.such", Some("1"))];
    for (request, expected) in [
        (alter(topic("t"), &mixed), ErrorCode::InvalidConfig),
        (alter(topic("missing"), &[]), ErrorCode::UnknownTopicOrPartition),
        (alter(ConfigTarget::Broker(NodeId(9)), &[]), ErrorCode::BrokerIdNotRegistered),
        (alter(ConfigTarget::Cluster, &[("num.partitions", Some("2"))]), ErrorCode::InvalidConfig),
        (
            alter(topic("t"), &[("retention.ms", Some("5")), ("retention.ms", None)]),
            ErrorCode::InvalidConfig,
        ),
    ] {
        assert_eq!(cluster.alter(&request)[0].as_ref().unwrap_err().code(), expected);
    }
    assert_eq!(cluster.image.configs(&ConfigResource::Topic(id)).count(), 0);
    let checked =
        AlterConfigs { validate_only: true, ..alter(topic("t"), &[("retention.ms", Some("5"))]) };
    assert!(cluster.alter(&checked)[0].is_ok());
    assert_eq!(cluster.image.configs(&ConfigResource::Topic(id)).count(), 0);
}

#[test]
fn partition_records_follow_their_configs_in_the_same_decision() {
    let mut cluster = Cluster::of_brokers(2);
    cluster.create_on("t", &[1, 2], &[]);
    cluster.create_on("own", &[1, 2], &[("min.insync.replicas", "1")]);
    let before = cluster.partition("t").clone();
    cluster.alter(&alter(ConfigTarget::Cluster, &[("min.insync.replicas", Some("5"))]));
    let after = cluster.partition("t");
    assert_eq!(after.min_isr, 2);
    assert_eq!(after.leader_epoch, before.leader_epoch);
    assert!(after.partition_epoch > before.partition_epoch);
    assert_eq!(cluster.partition("own").min_isr, 1, "its own config is stronger");
    cluster.alter(&alter(topic("t"), &[("thalweg.durability", Some("replicated"))]));
    assert_eq!(cluster.partition("t").durability, Durability::Replicated);
}

#[test]
fn share_groups_inherit_the_defaults_of_the_cluster_if_those_suit_every_group() {
    let mut cluster = Cluster::of_brokers(1);
    let mut set =
        |target, name, value| cluster.alter(&alter(target, &[(name, Some(value))]))[0].is_ok();
    assert!(!set(ConfigTarget::Cluster, "group.share.session.timeout.ms", "5000"));
    assert!(set(ConfigTarget::Group("own".into()), "share.session.timeout.ms", "6000"));
    assert!(!set(ConfigTarget::Cluster, "group.share.heartbeat.interval.ms", "6000"));
    assert!(set(ConfigTarget::Cluster, "group.share.session.timeout.ms", "9000"));
    let session =
        |group: &str| GroupConfig::of_share_group(&cluster.image, &group.into()).session_timeout_ms;
    assert_eq!(["own", "other"].map(session), [Some(6_000), Some(9_000)]);
}

#[test]
fn only_the_topic_of_transactions_gets_its_minimum_from_the_settings() {
    let mut cluster =
        Cluster::of_brokers(3).with_settings(&[("transaction.state.log.min.isr", "3")]);
    for (topic, minimum) in [("__transaction_state", 3), ("__consumer_offsets", 2)] {
        cluster.create_on(topic, &[1, 2, 3], &[]);
        assert_eq!(cluster.partition(topic).min_isr, minimum);
    }
}

#[test]
fn a_change_of_the_minimum_forgets_the_eligible_replicas() {
    let mut cluster = Cluster::of_brokers(3);
    cluster.create_on("t", &[1, 2, 3], &[("min.insync.replicas", "3")]);
    cluster.fence(NodeId(3));
    assert_eq!(&*cluster.partition("t").elr, &nodes(&[3])[..]);
    cluster.alter(&alter(topic("t"), &[("min.insync.replicas", Some("2"))]));
    let partition = cluster.partition("t");
    assert_eq!((partition.min_isr, partition.elr.len()), (2, 0));
}

#[test]
fn a_change_of_the_minimum_keeps_the_eligible_replicas_where_nobody_is_in_sync() {
    let mut cluster = Cluster::of_brokers(2);
    cluster.create_on("t", &[1, 2], &[("min.insync.replicas", "2")]);
    cluster.fence(NodeId(1));
    cluster.fence(NodeId(2));
    cluster.alter(&alter(topic("t"), &[("min.insync.replicas", Some("1"))]));
    assert_eq!(&*cluster.partition("t").elr, &nodes(&[1, 2])[..]);
    cluster.unfence(NodeId(1));
    let partition = cluster.partition("t");
    assert_eq!((partition.leader, partition.elr.len()), (Some(NodeId(1)), 0));
}

#[test]
fn other_settings_at_a_start_reach_the_partitions() {
    let mut cluster = Cluster::of_brokers(1);
    cluster.create_on("t", &[1], &[]);
    let mut cluster = cluster.with_settings(&[("thalweg.durability", "replicated")]);
    cluster.activate();
    assert_eq!(cluster.partition("t").durability, Durability::Replicated);
    let again = cluster.image.decide_activate(ClusterId(uuid(9)), &cluster.policy);
    assert!(again.records.is_empty());
}

#[test]
fn what_the_controller_goes_by_cannot_differ_between_brokers() {
    let mut cluster = Cluster::of_brokers(1);
    let on_one = ConfigTarget::Broker(NodeId(1));
    let mut code = |target: &ConfigTarget, value| {
        let answer = cluster.alter(&alter(target.clone(), &[("min.insync.replicas", value)]));
        answer[0].as_ref().err().map(|error| (error.code(), error.to_string()))
    };
    let (refused, why) = code(&on_one, Some("2")).unwrap();
    assert_eq!(refused, ErrorCode::InvalidConfig);
    assert!(why.contains("min.insync.replicas") && why.contains("all brokers"), "{why}");
    assert_eq!(code(&on_one, None), None, "what an older version left there can go");
    assert_eq!(code(&ConfigTarget::Cluster, Some("2")), None);
}

#[test]
fn one_topics_configs_move_that_topics_partitions_only() {
    let mut cluster = Cluster::of_brokers(2);
    let id = cluster.create_on("t", &[1, 2], &[]);
    // Behind the configs on purpose: nobody but an alteration of its own may look at it.
    let other = cluster.create_on("other", &[1, 2], &[]);
    let resource = ConfigResource::Topic(other);
    let (name, value) = ("min.insync.replicas".to_owned(), "2".to_owned());
    cluster.commit(&[Record::ConfigSet { resource, name, value }]);
    let request = alter(topic("t"), &[("min.insync.replicas", Some("2"))]);
    let decision = cluster.image.decide_alter_configs(&request, &cluster.policy);
    let moved: Vec<_> = decision
        .records
        .iter()
        .filter_map(|record| match record {
            Record::PartitionChanged { topic_id, .. } => Some(*topic_id),
            _ => None,
        })
        .collect();
    assert_eq!(moved, [id]);
    let all = alter(ConfigTarget::Cluster, &[("min.insync.replicas", Some("2"))]);
    assert!(cluster.image.decide_alter_configs(&all, &cluster.policy).records.len() > 1);
}

#[test]
fn a_group_is_configured_within_the_bounds_whether_or_not_it_exists() {
    let mut cluster = Cluster::of_brokers(1);
    let (heartbeat, session) = ("consumer.heartbeat.interval.ms", "consumer.session.timeout.ms");
    let group = ConfigTarget::Group("g".into());
    let mut set = |changes: &[(&str, Option<&str>)]| {
        let answer = cluster.alter(&alter(group.clone(), changes)).remove(0);
        let held = GroupConfig::of(&cluster.image, &"g".into());
        (
            answer.err().map(|error| error.code()),
            held.heartbeat_interval_ms,
            held.session_timeout_ms,
        )
    };
    let invalid = Some(ErrorCode::InvalidConfig);
    assert_eq!(set(&[(session, Some("50000"))]), (None, None, Some(50_000)));
    for (name, value) in [
        (heartbeat, "4999"),
        (heartbeat, "15001"),
        (session, "44999"),
        (session, "60001"),
        (session, "soon"),
        ("retention.ms", "1"),
        ("group.consumer.session.timeout.ms", "50000"),
    ] {
        assert_eq!(set(&[(name, Some(value))]), (invalid, None, Some(50_000)), "{name}={value}");
    }
    assert_eq!(set(&[(heartbeat, Some("15000")), (session, None)]), (None, Some(15_000), None));
    assert_eq!(set(&[(heartbeat, None)]), (None, None, None));

    let nameless = cluster.alter(&alter(ConfigTarget::Group("".into()), &[(session, None)]));
    assert_eq!(nameless[0].as_ref().unwrap_err().code(), ErrorCode::InvalidRequest);
}

#[test]
fn a_session_outlasts_a_heartbeat() {
    let mut cluster = Cluster::of_brokers(1);
    cluster.policy.settings = StaticConfigs::new([
        ("group.consumer.min.session.timeout.ms", "1000"),
        ("group.consumer.max.heartbeat.interval.ms", "60000"),
    ])
    .unwrap();
    let both = |heartbeat, session| {
        let changes = [
            ("consumer.heartbeat.interval.ms", Some(heartbeat)),
            ("consumer.session.timeout.ms", Some(session)),
        ];
        alter(ConfigTarget::Group("g".into()), &changes)
    };
    assert!(cluster.alter(&both("9000", "9000"))[0].is_err());
    assert!(cluster.alter(&both("9000", "9001"))[0].is_ok());
}

#[test]
fn the_minimum_compaction_lag_cannot_be_set_above_the_maximum() {
    let (min, max) = ("min.compaction.lag.ms", "max.compaction.lag.ms");
    let mut cluster =
        Cluster::of_brokers(1).with_settings(&[("log.cleaner.max.compaction.lag.ms", "100")]);
    let mut new = cluster.topic("t");
    new.configs.push((min.to_owned(), Some("101".to_owned())));
    let refusal = cluster.create_one(new).unwrap_err().to_string();
    assert!(refusal.contains("at most max.compaction.lag.ms (100), but is 101"), "{refusal}");

    cluster.create_on("t", &[1], &[(min, "100")]);
    let mut accepts = |target, changes: &[_]| cluster.alter(&alter(target, changes))[0].is_ok();
    assert!(!accepts(topic("t"), &[(max, Some("99"))]));
    assert!(accepts(topic("t"), &[(min, Some("500")), (max, Some("500"))]));
    assert!(accepts(topic("t"), &[(min, None), (max, Some("1"))]));
    assert!(!accepts(ConfigTarget::Cluster, &[("log.cleaner.min.compaction.lag.ms", Some("101"))]));
}

#[test]
fn stored_lags_that_conflict_do_not_block_other_changes() {
    let mut cluster = Cluster::of_brokers(1);
    let id = cluster.create_on("t", &[1], &[("min.compaction.lag.ms", "100")]);
    let (name, value) = ("max.compaction.lag.ms".to_owned(), "1".to_owned());
    cluster.commit(&[Record::ConfigSet { resource: ConfigResource::Topic(id), name, value }]);
    assert!(cluster.alter(&alter(topic("t"), &[("retention.ms", Some("5"))]))[0].is_ok());
}

#[test]
fn no_config_erases_or_blocks_the_audit_log() {
    let mut cluster = Cluster::of_brokers(1);
    let request = cluster.topic("__audit");
    cluster.create_one(request).unwrap();
    for (name, value, is_allowed) in [
        ("retention.ms", Some("-1"), true),
        ("retention.ms", Some("604800000"), true),
        ("retention.ms", Some("604799999"), false),
        ("retention.ms", None, false),
        ("retention.bytes", Some("67108864"), true),
        ("retention.bytes", Some("0"), false),
        ("cleanup.policy", Some("compact"), false),
        ("max.message.bytes", Some("1"), false),
        ("min.insync.replicas", Some("1"), true),
    ] {
        let result = cluster.alter(&alter(topic("__audit"), &[(name, value)])).remove(0);
        assert_eq!(result.is_ok(), is_allowed, "{name}={value:?}: {result:?}");
    }
}
