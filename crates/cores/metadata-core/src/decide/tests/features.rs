//! Features: what a new cluster has, and how levels move.

use super::*;
use crate::access::SecurityFact;
use crate::{FEATURES, FeatureRefusal, FeatureUpdate, GROUP_VERSION, Holdout, THALWEG_VERSION};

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

/// What release 0.6.0 supports.
fn previous() -> SupportedFeatures {
    let highest = |name| if name == GROUP_VERSION { 1 } else { 0 };
    FEATURES.iter().map(|it| (it.name.to_owned(), 0..=it.level_min.max(highest(it.name)))).collect()
}

fn old(node: RegisterNode) -> RegisterNode {
    RegisterNode { features: previous(), ..node }
}

impl Cluster {
    /// Made by the previous release; its one broker is upgraded.
    fn upgraded() -> Self {
        let mut cluster = Self::of_brokers(1);
        cluster.commit(&[Record::FeatureSet { name: THALWEG_VERSION.to_owned(), level: 5 }]);
        cluster
    }

    /// Raises `thalweg.version` to 6, or returns the nodes that prevent it.
    fn raise(&mut self, quorum: &QuorumSupport) -> Vec<Holdout> {
        match self.image.decide_update_features(&[to(THALWEG_VERSION, 6, false)], false, quorum) {
            Ok(decision) => self.commit(&decision.records),
            Err(Error::InvalidFeature {
                reason: FeatureRefusal::NotSupportedByAll { holdouts, .. },
                ..
            }) => return holdouts,
            Err(other) => panic!("{other}"),
        }
        assert_eq!(self.image.feature_level(THALWEG_VERSION), 6);
        Vec::new()
    }
}

#[test]
fn the_meaning_of_acks_one_can_be_chosen_once_every_node_knows_it() {
    let (name, value) = ("thalweg.acks.one".to_owned(), "leader".to_owned());
    let fact = Record::ConfigSet { resource: crate::ConfigResource::Cluster, name, value };
    assert_eq!(fact.required_level().map(|it| it.level), Some(6));
}

#[test]
fn a_level_rises_only_when_every_node_and_voter_supports_it() {
    let mut cluster = Cluster::upgraded();
    let fenced = cluster.register(&old(broker(2))).unwrap().node_id;
    let gateway = RegisterNode { role: NodeRole::Gateway, ..broker(3) };
    let gateway_id = cluster.register(&old(gateway.clone())).unwrap().node_id;
    cluster.image = Image::restore(cluster.image.position(), &cluster.image.to_records());
    let mixed = quorum(&[Some(previous()), None, Some(SupportedFeatures::known())]);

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
        &[to(THALWEG_VERSION, 5, true)],
        false,
        &quorum(&[]),
    );
    assert!(matches!(
        lowered,
        Err(Error::InvalidFeature { reason: FeatureRefusal::Irreversible, .. })
    ));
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
fn a_cluster_below_the_floor_is_raised_and_its_users_topics_give_up_the_reserved_names() {
    let mut cluster = Cluster::upgraded();
    let fenced = cluster.register(&old(broker(2))).unwrap().node_id;
    assert!(!cluster.image.is_below_floor() && previous().is_older() && previous().reaches_floor());
    let topic_id = cluster.create_on("taken", &[1], &[]);
    cluster.create_on("__schemas-renamed-1", &[1], &[]);
    let name = |text| thalweg_types::TopicName::new(text).unwrap();
    let denial = crate::access::Rule {
        resource: thalweg_types::access::ResourceType::Topic,
        pattern: crate::access::Pattern::Literal,
        name: "__schemas".into(),
        principal: "User:eve".into(),
        host: crate::access::Host::any(),
        operation: thalweg_types::access::Operation::Read,
        permission: crate::access::Permission::Deny,
    };
    cluster.commit(&[
        Record::FeatureSet { name: "registry.version".into(), level: 0 },
        Record::TopicTrashed { topic_id, name: name("taken"), at: thalweg_types::Timestamp(0) },
        Record::TopicRestored { topic_id, name: name("__schemas"), epochs: Vec::new() },
        Record::Security(SecurityFact::RuleAdded(denial.clone())),
    ]);
    let known = SupportedFeatures::known();
    assert!(cluster.image.is_below_floor() && cluster.image.check_readable(&known).is_ok());
    assert!(cluster.image.check_build(&known).is_err());

    let raise = cluster.image.decide_raise_from_below_floor(&cluster.policy);
    cluster.image.check_levels(&raise.records).unwrap();
    cluster.commit(&raise.records);

    let (image, renamed) = (&cluster.image, "__schemas-renamed-2");
    assert_eq!(raise.response, [(name("__schemas"), name(renamed))]);
    assert!(FEATURES.iter().all(|it| image.feature_level(it.name) == it.level_max));
    assert_eq!((image.topic(renamed).unwrap().id, image.topic("__schemas")), (topic_id, None));
    assert!(image.access().has_rule(&crate::access::Rule { name: renamed.into(), ..denial }));
    assert!(image.node(fenced).is_some(), "a stopped node of the old release holds nothing up");
    assert!(matches!(cluster.register(&old(broker(2))), Err(Error::IncompatibleBuild { .. })));
}
