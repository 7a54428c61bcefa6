//! Features: what a new cluster has, and how levels move.

use super::*;
use crate::{
    FeatureRefusal, FeatureUpdate, GROUP_VERSION, Holdout, SECURITY_VERSION, SHARE_VERSION,
    THALWEG_VERSION, TRANSACTION_VERSION,
};

fn to(name: &str, level: i16, may_lower: bool) -> FeatureUpdate {
    FeatureUpdate { name: name.to_owned(), level, may_lower }
}

/// Controller 1 is active and of this build; `others` are controllers 2 and up.
fn quorum(others: &[Option<SupportedFeatures>]) -> QuorumSupport {
    QuorumSupport {
        active: SupportedFeatures::known(),
        others: (2..).zip(others.to_vec()).collect(),
    }
}

fn old(node: RegisterNode) -> RegisterNode {
    RegisterNode { features: SupportedFeatures::default(), ..node }
}

impl Cluster {
    /// Made by release 0.1.0; its one broker is upgraded.
    fn upgraded() -> Self {
        let mut cluster = Self::of_brokers(1);
        let off = |name: &str| Record::FeatureSet { name: name.to_owned(), level: 0 };
        cluster.commit(
            &[
                crate::ARCHIVE_VERSION,
                crate::MIRROR_VERSION,
                crate::REGISTRY_VERSION,
                SECURITY_VERSION,
                SHARE_VERSION,
                crate::STREAMS_VERSION,
                THALWEG_VERSION,
                TRANSACTION_VERSION,
            ]
            .map(off),
        );
        cluster
    }

    /// Raises `thalweg.version` to 1, or returns the nodes that prevent it.
    fn raise(&mut self, quorum: &QuorumSupport) -> Vec<Holdout> {
        match self.image.decide_update_features(&[to(THALWEG_VERSION, 1, false)], false, quorum) {
            Ok(decision) => self.commit(&decision.records),
            Err(Error::InvalidFeature {
                reason: FeatureRefusal::NotSupportedByAll { holdouts, .. },
                ..
            }) => return holdouts,
            Err(other) => panic!("{other}"),
        }
        assert_eq!(self.image.feature_level(THALWEG_VERSION), 1);
        Vec::new()
    }
}

#[test]
fn the_meaning_of_acks_one_can_be_chosen_once_every_node_knows_it() {
    let (name, value) = ("thalweg.acks.one".to_owned(), "leader".to_owned());
    let fact = Record::ConfigSet { resource: crate::ConfigResource::Cluster, name, value };
    assert_eq!(
        fact.required_level().map(|it| (it.feature, it.level)),
        Some(("thalweg.version", 6))
    );
}

#[test]
fn a_level_rises_only_when_every_node_and_voter_supports_it() {
    let mut cluster = Cluster::upgraded();
    let fenced = cluster.register(&old(broker(2))).unwrap().node_id;
    let gateway = RegisterNode { role: NodeRole::Gateway, ..broker(3) };
    let gateway_id = cluster.register(&old(gateway.clone())).unwrap().node_id;
    cluster.image = Image::restore(cluster.image.position(), &cluster.image.to_records());
    let mixed =
        quorum(&[Some(SupportedFeatures::default()), None, Some(SupportedFeatures::known())]);

    let expected = [
        Holdout::Controller(2),
        Holdout::UnreachableController(3),
        Holdout::Node(NodeRole::Broker, fenced),
        Holdout::Node(NodeRole::Gateway, gateway_id),
    ];
    assert_eq!(cluster.raise(&mixed), expected);
    let in_every_release = [to(GROUP_VERSION, 0, true)];
    assert!(cluster.image.decide_update_features(&in_every_release, true, &mixed).is_ok());

    cluster.register(&gateway).unwrap();
    cluster.commit(&[Record::NodeUnregistered { node_id: fenced }]);
    assert_eq!(cluster.raise(&mixed), expected[..2]);
    assert_eq!(cluster.raise(&quorum(&[Some(SupportedFeatures::known())])), []);
}

#[test]
fn a_build_that_is_too_old_or_too_new_cannot_register() {
    let mut cluster = Cluster::of_brokers(1);
    let known = SupportedFeatures::known();
    let known = known.iter().map(|(name, levels)| (name.to_owned(), levels.clone()));
    let features = known.chain([("later.version".to_owned(), 1..=1)]).collect();
    let too_new = RegisterNode { features, ..broker(2) };
    for request in [old(broker(1)), old(broker(2)), too_new] {
        assert!(matches!(cluster.register(&request), Err(Error::IncompatibleBuild { .. })));
    }
    let features = SupportedFeatures::known()
        .with_next_level(THALWEG_VERSION)
        .with_next_level("later.version");
    cluster.register(&RegisterNode { features, ..broker(2) }).unwrap();
}

#[test]
fn a_level_that_stored_data_depends_on_is_never_lowered() {
    let lowered = Cluster::new().image.decide_update_features(
        &[to(THALWEG_VERSION, 0, true)],
        false,
        &quorum(&[]),
    );
    assert!(matches!(
        lowered,
        Err(Error::InvalidFeature { reason: FeatureRefusal::Irreversible, .. })
    ));
}

#[test]
fn an_empty_cleanup_policy_waits_for_its_level_however_it_is_set() {
    let mut cluster = Cluster::upgraded();
    let orders = cluster.topic("orders");
    cluster.create_one(orders).unwrap();
    let configs = vec![("cleanup.policy".to_owned(), Some(" ".to_owned()))];
    let topic = CreateTopic { configs, ..cluster.topic("kept") };
    let changes = [
        (
            ConfigTarget::Topic("orders".into()),
            ConfigChange::Subtract { name: "cleanup.policy".into(), items: "delete".into() },
        ),
        (
            ConfigTarget::Cluster,
            ConfigChange::Set { name: "log.cleanup.policy".into(), value: String::new() },
        ),
    ];
    let resources = changes.map(|(target, change)| ConfigAlteration {
        target,
        changes: vec![change],
        replace: false,
    });
    let alter = AlterConfigs { resources: resources.to_vec(), validate_only: false };
    let errors = |cluster: &mut Cluster| {
        let altered = cluster.image.decide_alter_configs(&alter, &cluster.policy).response;
        let created = cluster.create_one(topic.clone());
        altered
            .into_iter()
            .filter_map(Result::err)
            .chain(created.err())
            .map(|error| error.code())
            .collect::<Vec<_>>()
    };

    assert_eq!(errors(&mut cluster), [ErrorCode::UnsupportedVersion; 3]);
    assert_eq!(cluster.raise(&quorum(&[])), []);
    assert_eq!(errors(&mut cluster), []);
}

#[test]
fn a_new_cluster_has_the_default_levels_and_only_what_is_asked_for_moves_them() {
    let mut cluster = Cluster::of_brokers(1);
    assert_eq!(cluster.image.feature_level(GROUP_VERSION), 1);
    let mut update = |updates: &[FeatureUpdate], validate_only| {
        let decision = cluster.image.decide_update_features(updates, validate_only, &quorum(&[]));
        let decision = decision.map_err(|error| error.code())?;
        cluster.commit(&decision.records);
        Ok((decision.records.len(), cluster.image.feature_level(GROUP_VERSION)))
    };
    assert_eq!(update(&[to(GROUP_VERSION, 1, false)], false), Ok((0, 1)), "it is there already");
    let wrong = Err(ErrorCode::InvalidUpdateVersion);
    assert_eq!(update(&[to(GROUP_VERSION, 0, false)], false), wrong, "lowered without a word");
    assert_eq!(update(&[to(GROUP_VERSION, 2, false)], false), wrong);
    assert_eq!(update(&[to(GROUP_VERSION, -1, true)], false), wrong);
    assert_eq!(update(&[to("no.such", 1, false)], false), wrong);
    let both = [to(GROUP_VERSION, 0, true), to("no.such", 1, false)];
    assert_eq!(update(&both, false), wrong, "all or none");
    let twice = [to(GROUP_VERSION, 0, true), to(GROUP_VERSION, 0, true)];
    assert_eq!(update(&twice, false), Err(ErrorCode::InvalidRequest));
    assert_eq!(update(&[to(GROUP_VERSION, 0, true)], true), Ok((0, 1)), "only checked");
    assert_eq!(update(&[to(GROUP_VERSION, 0, true)], false), Ok((1, 0)));
    assert_eq!(update(&[to(GROUP_VERSION, 1, true)], false), wrong, "that is no downgrade");
    assert_eq!(update(&[to(GROUP_VERSION, 1, false)], false), Ok((1, 1)));
    let image = &cluster.image;
    assert_eq!(Image::restore(image.position(), &image.to_records()), *image);
}

#[test]
fn an_old_topic_with_the_name_of_the_audit_log_stays_its_owners() {
    let mut cluster = Cluster::upgraded();
    cluster.commit(&[Record::FeatureSet { name: crate::SECURITY_VERSION.to_owned(), level: 0 }]);
    let topic_id = cluster.create_on("__audit", &[1], &[]);
    assert!(!cluster.image.is_audit_topic("__audit"));
    let raise = [to(crate::SECURITY_VERSION, 1, false)];
    let refused = cluster.image.decide_update_features(&raise, false, &quorum(&[])).unwrap_err();
    assert!(refused.to_string().contains("delete that topic first"), "{refused}");

    cluster.commit(&[Record::TopicDeleted { topic_id }]);
    assert!(cluster.image.decide_update_features(&raise, false, &quorum(&[])).is_ok());
}

#[test]
fn reading_added_partitions_waits_for_its_level() {
    let fact = Record::ConfigSet {
        resource: crate::ConfigResource::Group("billing".into()),
        name: crate::config::READ_ADDED_CONFIG.to_owned(),
        value: "true".to_owned(),
    };
    let required = fact.required_level().map(|it| (it.feature, it.level));
    assert_eq!(required, Some((THALWEG_VERSION, crate::ADDED_PARTITIONS_LEVEL)));
}
