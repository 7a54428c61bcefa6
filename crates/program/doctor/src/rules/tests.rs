//! Each rule on a cluster that is well but for one thing.

use std::time::Duration;

use thalweg_proto::admin::v1 as proto;
use thalweg_proto::common::v1::ErrorDetail;

use super::*;
use crate::facts::Watched;
use crate::finding::Severity;
use crate::view::View;

const ERROR: Severity = Severity::Error;
const WARNING: Severity = Severity::Warning;

fn node(node_id: i32, role: &str) -> proto::Node {
    proto::Node { node_id, role: role.to_owned(), replica_count: 4, ..Default::default() }
}

fn partition(partition: i32, leader: i32, in_sync: &[i32]) -> proto::PartitionDescription {
    proto::PartitionDescription {
        partition,
        leader,
        replicas: vec![1, 2, 3],
        in_sync_replicas: in_sync.to_vec(),
        ..Default::default()
    }
}

fn voter(controller_id: u64) -> proto::QuorumMember {
    proto::QuorumMember {
        controller_id,
        voter: true,
        lag: Some(2),
        last_heard_ms: Some(20),
        ..Default::default()
    }
}

fn storage(node_id: i32) -> proto::BrokerStorage {
    proto::BrokerStorage {
        node_id,
        log_dir: "/data".to_owned(),
        total_bytes: Some(1_000),
        usable_bytes: Some(600),
        version: "1.0.0".to_owned(),
        clock_ahead_ms: 3,
        clock_error_ms: 5,
        ..Default::default()
    }
}

/// Three of everything, and nothing wrong.
fn well() -> Facts {
    let brokers = (1..=3).map(|id| node(id, "broker"));
    let coordinators = (4..=5).map(|id| node(id, "coordinator"));
    Facts {
        cluster: proto::DescribeClusterResponse {
            nodes: brokers.chain(coordinators).collect(),
            partitions: Some(proto::PartitionHealth { total: 4, ..Default::default() }),
            ..Default::default()
        },
        topics: vec![proto::TopicDescription {
            name: "orders".to_owned(),
            partitions: (0..4).map(|index| partition(index, index % 3 + 1, &[1, 2, 3])).collect(),
            ..Default::default()
        }],
        quorum: Ok(proto::DescribeQuorumResponse {
            leader_id: Some(1),
            members: (1..=3).map(voter).collect(),
            ..Default::default()
        }),
        view: View::Whole,
        acls: None,
        features: Vec::new(),
        storage: proto::DescribeStorageResponse {
            brokers: (1..=3).map(storage).collect(),
            version: "1.0.0".to_owned(),
            now_ms: 10_000,
        },
        now_ms: 10_050,
        asked_for_ms: 60,
        blocking: Some(Ok(proto::ListBlockingTransactionsResponse {
            filtered: Some(false),
            ..Default::default()
        })),
        bucket: Ok(Default::default()),
        mirrors: Ok(Default::default()),
        balance: Some(Ok(Default::default())),
        moves: Vec::new(),
        watched_for: Duration::from_secs(3),
        outages: Vec::new(),
    }
}

/// What is worse than a note.
fn troubles(facts: &Facts) -> Vec<(Severity, &'static str)> {
    let found = judge(facts).into_iter().filter(|finding| finding.severity > Severity::Note);
    found
        .map(|finding| {
            assert!(!finding.advice.is_empty(), "{finding:?}");
            (finding.severity, finding.check)
        })
        .collect()
}

#[test]
fn a_cluster_that_is_well_has_no_findings_but_good_ones() {
    let findings = judge(&well());
    assert!(findings.iter().all(|finding| finding.severity == Severity::Ok), "{findings:?}");
    let checks: Vec<_> = findings.iter().map(|finding| finding.check).collect();
    for check in ["quorum", "brokers", "coordinators", "disk", "clock", "partitions", "balance"] {
        assert!(checks.contains(&check), "{check}: {checks:?}");
    }
}

#[test]
fn replicas_that_share_a_host_are_a_warning_unless_it_is_loopback() {
    let on = |hosts: [&str; 3], removing: &[i32]| {
        let mut facts = well();
        for (node, host) in facts.cluster.nodes.iter_mut().zip(hosts) {
            let (listener, host) = ("internal".to_owned(), host.to_owned());
            node.endpoints.push(proto::Endpoint { listener, host, port: 1 });
        }
        for partition in &mut facts.topics[0].partitions {
            partition.removing_replicas = removing.to_vec();
        }
        troubles(&facts)
    };
    assert_eq!(on(["a", "a", "a"], &[]), [(WARNING, "shared host")]);
    assert_eq!(on(["a", "b", "a"], &[]), [(WARNING, "shared host")]);
    assert_eq!(on(["a", "b", "a"], &[3]), []);
    assert_eq!(on(["a", "b", "c"], &[]), []);
    assert_eq!(on(["127.0.0.1"; 3], &[]), []);
}

#[test]
fn a_disk_below_its_reserve_is_an_error_however_much_is_free() {
    let mut facts = well();
    facts.storage.brokers[0].full = true;
    assert_eq!(troubles(&facts), [(ERROR, "disk")]);
}

#[test]
fn voters_that_are_silent_are_worse_the_fewer_are_left() {
    let silent = |count: u64, silent: u64| {
        let mut facts = well();
        let quorum = facts.quorum.as_mut().unwrap();
        quorum.members = (1..=count).map(voter).collect();
        for member in quorum.members.iter_mut().filter(|one| one.controller_id == silent) {
            member.last_heard_ms = Some(60_000);
        }
        troubles(&facts)
    };
    assert_eq!(silent(3, 2), [(ERROR, "quorum")], "one more and nothing is decided");
    assert_eq!(silent(5, 2), [(WARNING, "quorum")]);
    assert_eq!(silent(3, 1), [], "the active one does not hear of itself");
    assert_eq!(silent(4, 0), [(WARNING, "quorum")], "an even number");
    assert_eq!(silent(1, 0), [], "a note is enough");
    let mut facts = well();
    facts.quorum = Err("nobody".to_owned());
    assert_eq!(troubles(&facts), [(ERROR, "quorum")]);
    facts.quorum = Ok(proto::DescribeQuorumResponse::default());
    assert_eq!(troubles(&facts), [(ERROR, "quorum")]);
}

#[test]
fn a_voter_that_died_before_the_election_counts_as_silent() {
    let without_progress = |count| {
        let mut facts = well();
        for member in facts.quorum.as_mut().unwrap().members.iter_mut().rev().take(count) {
            (member.lag, member.last_heard_ms) = (None, None);
        }
        troubles(&facts)
    };
    assert_eq!(without_progress(1), [(ERROR, "quorum")]);
    assert_eq!(without_progress(3), [], "a follower responded, which knows nobody's progress");
    let mut alone = Facts { balance: Some(Err("silent".to_owned())), ..well() };
    assert_eq!(troubles(&alone), []);
    alone.quorum.as_mut().unwrap().members.iter_mut().for_each(|member| member.lag = None);
    assert_eq!(troubles(&alone), [(ERROR, "quorum")]);
}

#[test]
fn brokers_that_are_gone_matter_by_what_they_hold() {
    let mut facts = well();
    facts.cluster.nodes[2].fenced = true;
    assert_eq!(troubles(&facts), [(ERROR, "brokers")]);
    assert!(judge(&facts).iter().any(|it| it.what == "broker 3 is offline and has replicas"));
    facts.cluster.nodes[2].replica_count = 0;
    assert_eq!(troubles(&facts), []);
    facts.cluster.nodes.retain(|node| node.role != "coordinator");
    assert_eq!(troubles(&facts), [(ERROR, "coordinators")]);
}

#[test]
fn disks_clocks_limits_and_versions_are_judged_by_broker() {
    let broker = |change: fn(&mut proto::BrokerStorage)| {
        let mut facts = well();
        change(&mut facts.storage.brokers[1]);
        troubles(&facts)
    };
    assert_eq!(broker(|one| one.usable_bytes = Some(80)), [(WARNING, "disk")]);
    assert_eq!(broker(|one| one.usable_bytes = Some(20)), [(ERROR, "disk")]);
    assert_eq!(broker(|one| one.failed = true), [(ERROR, "disk")]);
    assert_eq!(broker(|one| one.error = Some(ErrorDetail::default())), [(ERROR, "route")]);
    assert_eq!(broker(|one| one.clock_ahead_ms = -1_500), [(WARNING, "clock")]);
    assert_eq!(broker(|one| one.clock_ahead_ms = 1_003), [], "it may be the way there");
    assert_eq!(broker(|one| one.open_files_max = Some(1_024)), [(WARNING, "open files")]);
    assert_eq!(broker(|one| one.version = "0.9.0".to_owned()), [(WARNING, "versions")]);
    let mut facts = well();
    facts.now_ms = 60_000;
    assert_eq!(troubles(&facts), [(WARNING, "clock")]);
    let mut facts = well();
    let name = "group.version".to_owned();
    let feature = proto::FeatureDescription { name, level: 2, level_max: 1, ..Default::default() };
    facts.features = vec![feature];
    assert_eq!(troubles(&facts), [(ERROR, "features")]);
}

#[test]
fn partitions_without_a_leader_are_named_and_count_once() {
    let mut facts = well();
    facts.topics[0].partitions[2] = partition(2, -1, &[3]);
    let health = facts.cluster.partitions.as_mut().unwrap();
    (health.without_leader, health.below_minimum, health.not_led_by_preferred) = (1, 1, 1);
    assert_eq!(troubles(&facts), [(ERROR, "offline")]);
    assert!(judge(&facts).iter().any(|finding| finding.what.contains("orders:2")));

    let mut facts = well();
    facts.topics[0].partitions[1] = partition(1, 2, &[2]);
    assert_eq!(troubles(&facts), [(WARNING, "under-replicated")]);
    facts.cluster.partitions.as_mut().unwrap().below_minimum = 1;
    assert_eq!(troubles(&facts), [(ERROR, "min.insync.replicas"), (WARNING, "under-replicated")]);

    let mut facts = well();
    facts.topics[0].internal = true;
    facts.topics[0].partitions[0].replicas = vec![1];
    facts.topics[0].partitions[0].in_sync_replicas = vec![1];
    assert_eq!(troubles(&facts), [(WARNING, "internal topics")]);
}

#[test]
fn one_replica_is_a_warning_only_where_another_broker_could_hold_a_second() {
    let mut facts = well();
    facts.topics[0].partitions[3].replicas = vec![1];
    facts.topics[0].partitions[3].in_sync_replicas = vec![1];
    assert_eq!(troubles(&facts), [(WARNING, "one replica")]);
    let says = |text: &str| judge(&facts).iter().any(|finding| finding.what.ends_with(text));
    assert!(says("loses records: orders") && says("have a leader and are in sync"));

    facts.cluster.nodes.retain(|node| node.role != "broker" || node.node_id == 1);
    assert!(!troubles(&facts).contains(&(WARNING, "one replica")));
}

#[test]
fn a_move_is_stuck_when_nothing_of_it_changes_or_its_broker_is_gone() {
    let ongoing = proto::OngoingReassignment {
        partition: Some(proto::TopicPartition { topic: "orders".to_owned(), partition: 1 }),
        replicas: vec![2, 3, 1],
        adding: vec![3],
        removing: vec![1],
        in_sync_replicas: vec![1, 2],
    };
    let mut facts = well();
    // Its third replica is on its way, which is no trouble of its own.
    facts.topics[0].partitions[1] = proto::PartitionDescription {
        adding_replicas: vec![3],
        removing_replicas: vec![1],
        ..partition(1, 2, &[1, 2])
    };
    let watched = |first_bytes, second_bytes| Watched {
        first: ongoing.clone(),
        second: ongoing.clone(),
        first_bytes,
        second_bytes,
    };
    facts.moves = vec![watched(Some(5), Some(9))];
    assert_eq!(troubles(&facts), []);
    facts.moves = vec![watched(Some(5), None)];
    assert_eq!(troubles(&facts), [], "what is not known is not held against it");
    facts.moves = vec![watched(Some(5), Some(5))];
    assert_eq!(troubles(&facts), [(WARNING, "moves")]);
    facts.cluster.nodes[2].fenced = true;
    assert!(troubles(&facts).contains(&(ERROR, "moves")));
    facts.moves[0].second.adding.clear();
    assert!(troubles(&facts).contains(&(ERROR, "moves")), "a lower replication factor waits too");
}

#[test]
fn a_rack_that_looks_mistyped_or_draws_a_replica_of_everything_is_named() {
    let said = |racks: &[&str]| {
        let mut facts = well();
        let brokers = (1..)
            .zip(racks)
            .map(|(id, rack)| proto::Node { rack: (*rack).to_owned(), ..node(id, "broker") });
        facts.cluster.nodes = brokers.collect();
        let findings = judge(&facts).into_iter().filter(|it| it.check == "racks");
        findings.map(|it| it.what).collect::<Vec<_>>().join("\n")
    };
    for sound in [&["", "", ""][..], &["a", "b", "c"], &["a", "a", "b", "b", "c", "c", "d"]] {
        assert_eq!(said(sound), "", "{sound:?}");
    }
    assert!(said(&["eu-1", "eu-1", "eu-2", "eu-3", "EU_1"]).contains("\"EU_1\" of broker 5"));
    assert!(said(&["east", "east", "west", "west", "wset"]).contains("\"wset\" has only broker 5"));
    assert!(said(&["a", "b", "c", ""]).contains("no rack is set on broker 4"));
}

#[test]
fn what_is_uneven_is_told_with_the_command_that_mends_it() {
    let mut facts = well();
    facts.cluster.partitions.as_mut().unwrap().not_led_by_preferred = 2;
    assert_eq!(troubles(&facts), [(WARNING, "leaders")]);
    let advising = |reason: &str, automatic| {
        let advised = [(reason.to_owned(), 3)].into();
        let balance = proto::DescribeBalanceResponse { advised, automatic, ..Default::default() };
        Facts { balance: Some(Ok(balance)), ..well() }
    };
    for (reason, check) in [("balance", "balance"), ("racks", "racks"), ("disk filling", "disk")] {
        let facts = advising(reason, false);
        assert_eq!(troubles(&facts), [(WARNING, check)]);
        assert!(judge(&facts).last().unwrap().advice.contains("thalweg cluster rebalance"));
        let automatic = judge(&advising(reason, true)).pop().unwrap();
        assert_eq!((automatic.severity, automatic.check), (Severity::Note, check));
    }
}

#[test]
fn balance_is_claimed_only_if_the_planner_has_nothing_to_do() {
    let with = |balance| Facts { balance, ..well() };
    let message = "5 GB are missing; add brokers".to_owned();
    let obstacles =
        vec![proto::BalanceObstacle { kind: "no room".to_owned(), message, node_ids: vec![1] }];
    let stuck = with(Some(Ok(proto::DescribeBalanceResponse { obstacles, ..Default::default() })));
    assert_eq!(troubles(&stuck), [(WARNING, "disk")]);
    let busy = proto::DescribeBalanceResponse { waiting_count: 4, ..Default::default() };
    let busy = with(Some(Ok(busy)));
    assert!(
        judge(&busy).iter().any(|it| it.check == "moves" && it.what.contains("4 moves planned"))
    );
    for facts in [stuck, busy, with(None), with(Some(Err("silent".to_owned())))] {
        assert!(
            !judge(&facts).iter().any(|it| (it.severity, it.check) == (Severity::Ok, "balance"))
        );
    }
}

#[test]
fn stray_replicas_and_an_idle_broker_are_named() {
    let mut facts = well();
    (facts.storage.brokers[1].stray_count, facts.storage.brokers[1].stray_bytes) = (2, 300);
    (facts.cluster.nodes[2].cordoned, facts.cluster.nodes[2].replica_count) = (true, 0);
    let notes = judge(&facts).into_iter().filter(|it| it.severity > Severity::Ok);
    assert_eq!(
        Vec::from_iter(notes.map(|it| it.what)),
        ["broker 3 is cordoned and empty", "broker 2 keeps 2 stray replicas of 300 B"]
    );
}

#[test]
fn damage_is_an_error_only_while_it_cannot_be_repaired() {
    let with = |state: proto::DamageState, resolution| {
        let mut facts = well();
        let range = proto::DamagedRange { state: state.into(), resolution, ..Default::default() };
        let replica = proto::ReplicaStatus { damage: vec![range], ..Default::default() };
        facts.storage.brokers[0].troubled_replicas.push(replica);
        troubles(&facts)
    };
    assert_eq!(with(proto::DamageState::Lost, 0), [(ERROR, "damage")]);
    assert_eq!(with(proto::DamageState::Blocked, 0), [(ERROR, "damage")]);
    assert_eq!(with(proto::DamageState::Repairing, 0), [(WARNING, "damage")]);
    assert_eq!(with(proto::DamageState::Repaired, 1), []);
}

#[test]
fn failed_compaction_is_reported_for_each_replica_and_a_missing_level_once() {
    let everywhere = |state: proto::CompactionState| {
        let mut facts = well();
        for broker in &mut facts.storage.brokers {
            broker.troubled_replicas.push(proto::ReplicaStatus {
                node_id: broker.node_id,
                compaction: Some(proto::CompactionStatus {
                    state: state.into(),
                    ..Default::default()
                }),
                ..Default::default()
            });
        }
        troubles(&facts)
    };
    assert_eq!(everywhere(proto::CompactionState::DiskFull), [(ERROR, "compaction"); 3]);
}

#[test]
fn a_transaction_is_named_once_it_blocks_beyond_its_timeout_or_hangs() {
    let with = |transactions| Facts {
        blocking: Some(Ok(proto::ListBlockingTransactionsResponse {
            transactions,
            ..Default::default()
        })),
        ..well()
    };
    let open = |partition, open_ms, owner: proto::TransactionOwner| proto::BlockingTransaction {
        topic: "orders".to_owned(),
        partition,
        producer_id: 7,
        open_ms: Some(open_ms),
        owner: owner.into(),
        transactional_id: "pay".to_owned(),
        state: proto::TransactionState::PrepareAbort.into(),
        timeout_ms: 60_000,
        ..Default::default()
    };
    let found = |facts: &Facts| judge(facts).into_iter().find(|it| it.check == "transactions");
    let owned = proto::TransactionOwner::Coordinator;
    assert_eq!(troubles(&with(vec![open(0, 65_000, owned)])), []);

    let late = with(vec![open(0, 90_000, owned), open(2, 90_000, owned)]);
    assert_eq!(troubles(&late), [(ERROR, "transactions")]);
    let what = found(&late).unwrap().what;
    assert!(what.contains("\"pay\"") && what.contains("orders-0, orders-2"), "{what}");

    let hanging = with(vec![open(1, 5, proto::TransactionOwner::None)]);
    assert_eq!(troubles(&hanging), [(ERROR, "transactions")]);
    assert!(found(&hanging).unwrap().advice.contains("--topic orders --partition 1 --producer 7"));

    let unsure = with(vec![open(1, 90_000, proto::TransactionOwner::Unspecified)]);
    assert_eq!(found(&unsure).unwrap().severity, Severity::Note);
    assert_eq!(found(&Facts { blocking: None, ..well() }), None);
}

#[test]
fn the_bucket_and_the_backups_are_judged_once_a_topic_is_archived() {
    let with = |problem: &str, change: fn(&mut proto::BackupStatus)| {
        let (age, interval_ms) = (Some(900_000), 300_000);
        let mut status =
            proto::BackupStatus { recovery_point_age_ms: age, interval_ms, ..Default::default() };
        change(&mut status);
        let broker =
            proto::BrokerBucket { node_id: 2, problem: problem.into(), ..Default::default() };
        let described =
            proto::DescribeBucketResponse { brokers: vec![broker], backups: Some(status) };
        let mut facts = Facts { bucket: Ok(described), ..well() };
        facts.cluster.cluster_id = "own".to_owned();
        facts
    };
    assert!(judge(&well()).iter().all(|it| !["bucket", "backups"].contains(&it.check)));
    assert_eq!(troubles(&with("", |_| {})), []);
    assert_eq!(troubles(&with("", |it| it.recovery_point_age_ms = None)), []);
    assert_eq!(troubles(&with("cannot read", |_| {})), [(ERROR, "bucket")]);
    assert_eq!(troubles(&with("", |it| it.missing.push("a".into()))), [(ERROR, "objects")]);
    assert_eq!(
        troubles(&with("", |it| it.sweep_problems.push("a".into()))),
        [(WARNING, "objects")]
    );
    assert_eq!(troubles(&with("", |it| it.holds.push("other".into()))), [(WARNING, "holds")]);
    assert_eq!(troubles(&with("", |it| it.holds.push("own".into()))), [(ERROR, "holds")]);
    let mut mended = with("", |_| {});
    mended.bucket.as_mut().unwrap().brokers[0].mended.push("a".into());
    assert_eq!(troubles(&mended), [(WARNING, "objects")]);

    let old = with("", |it| {
        it.recovery_point_age_ms = Some(901_000);
        it.gaps.push("the newest records of orders-1: no leader".into());
    });
    let found = judge(&old).into_iter().find(|it| it.severity == WARNING).unwrap();
    let expected = "the newest complete backup began 15m 1s ago; the last attempt: the newest \
                    records of orders-1: no leader";
    assert_eq!(found.what, expected);
}

#[test]
fn each_of_several_versions_is_named_with_its_nodes() {
    let mut facts = well();
    facts.storage.brokers[1].version = "0.9.0".to_owned();
    let found = judge(&facts).into_iter().find(|finding| finding.check == "versions").unwrap();
    let expected = "0.9.0 (broker 2), 1.0.0 (broker 1, broker 3, the gateway)";
    assert_eq!(found.what, format!("nodes run different versions: {expected}"));
}

#[test]
fn a_mirror_topic_is_named_when_it_halts_drains_for_long_or_has_an_old_recovery_point() {
    use thalweg_proto::mirror::v1::{
        DescribeMirrorsResponse, Halt, HaltCause, Link, MirrorTopic, State,
    };
    const HOUR_AGO_MS: i64 = -3_600_000;
    let found = |link: Link, problems: &[&str]| {
        let topic =
            MirrorTopic { name: "orders".to_owned(), link: Some(link), ..Default::default() };
        let problems = problems.iter().map(ToString::to_string).collect();
        let facts = Facts {
            mirrors: Ok(DescribeMirrorsResponse {
                topics: vec![topic],
                problems,
                ..Default::default()
            }),
            ..well()
        };
        let found = judge(&facts).into_iter().filter(|finding| finding.check == "mirrors");
        Vec::from_iter(found.map(|it| (it.severity, it.topics.len())))
    };
    let link = |state: State, recovery_point_ms| Link {
        state: state.into(),
        since_ms: HOUR_AGO_MS,
        recovery_point_ms,
        ..Default::default()
    };
    let current = link(State::Mirroring, Some(9_000));
    assert_eq!(found(current.clone(), &[]), [(Severity::Ok, 0)]);
    assert_eq!(found(current.clone(), &["the source is unreachable"]), [(WARNING, 0)]);
    let halt = Halt { cause: HaltCause::Stale.into(), partitions: vec![1], ..Default::default() };
    assert_eq!(found(Link { halts: vec![halt], ..current }, &[]), [(ERROR, 1)]);
    assert_eq!(found(link(State::Draining, Some(9_000)), &[]), [(WARNING, 1)]);
    assert_eq!(found(link(State::Mirroring, Some(HOUR_AGO_MS)), &[]), [(WARNING, 1)]);
    assert_eq!(found(link(State::Mirroring, None), &[]), [(WARNING, 1)]);
    assert_eq!(found(link(State::Promoted, Some(HOUR_AGO_MS)), &[]), []);
}

#[test]
fn the_controller_names_wrong_clocks_of_any_role_and_a_jump_of_all() {
    let said = |jump_ms, ahead_ms, wrong| {
        let nodes = vec![proto::NodeClock { role: "coordinator".into(), id: 7, ahead_ms, wrong }];
        let mut facts = well();
        facts.quorum.as_mut().unwrap().clocks =
            Some(proto::Clocks { nodes, jump_ms, ..Default::default() });
        troubles(&facts)
    };
    assert_eq!(said(0, -1_500, false), [], "the heartbeat may have been slow");
    assert_eq!(said(0, 9_000, false), [(WARNING, "clock")]);
    assert_eq!(said(0, 7_200_000, true), [(ERROR, "clock")]);
    assert_eq!(said(7_200_000, 0, false), [(WARNING, "clock")]);
}

#[test]
fn hidden_topics_are_not_called_well_and_their_partitions_still_count() {
    let found = |view, without_leader, under_replicated| {
        let mut facts = Facts { view, ..well() };
        let health = facts.cluster.partitions.as_mut().unwrap();
        (health.without_leader, health.under_replicated) = (without_leader, under_replicated);
        let findings = judge(&facts).into_iter();
        let notable = findings.filter(|it| it.severity >= WARNING || it.check == "partitions");
        Vec::from_iter(notable.map(|it| (it.check, it.severity)))
    };
    let (unseen, fine) = (("permissions", WARNING), ("partitions", Severity::Ok));
    assert_eq!(found(View::Whole, 0, 0), [fine]);
    assert_eq!(found(View::Filtered, 0, 0), [unseen, fine]);
    assert_eq!(found(View::Filtered, 1, 0), [unseen, ("offline", ERROR)]);
    assert_eq!(found(View::Filtered, 0, 1), [unseen, ("under-replicated", WARNING)]);
}

#[test]
fn users_without_enforced_acls_are_a_warning() {
    use thalweg_proto::security::v1::Mode;

    let with = |mode| troubles(&Facts { acls: Some(Ok(mode)), ..well() });
    assert_eq!(with(Mode::On), []);
    assert_eq!(with(Mode::Rehearse), [(WARNING, "security")]);
    assert_eq!(with(Mode::Off), [(WARNING, "security")]);
}
