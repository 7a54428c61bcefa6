//! Raising and lowering the levels of features (KIP-584). The changes of one request happen all or none.

use std::collections::{BTreeMap, BTreeSet};

use super::Decision;
use crate::SCHEMAS_TOPIC;
use crate::access::AUDIT_TOPIC;
use crate::error::{Error, FeatureRefusal, Holdout};
use crate::features::{FEATURES, Feature, REGISTRY_VERSION, SECURITY_VERSION, SupportedFeatures};
use crate::image::Image;
use crate::record::Record;

/// A level wanted for one feature.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeatureUpdate {
    pub name: String,
    /// 0 switches it off.
    pub level: i16,
    /// Without this, the level may only rise.
    pub may_lower: bool,
}

/// What the controllers support. They do not register, so the active one asks the others before it decides.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumSupport {
    pub active: SupportedFeatures,
    /// Every other voter and learner by id; `None` if it did not respond.
    pub others: BTreeMap<u64, Option<SupportedFeatures>>,
}

impl Image {
    /// The facts that a new cluster begins with.
    pub(super) fn first_features() -> impl Iterator<Item = Record> {
        let on = FEATURES.iter().filter(|feature| feature.level_default > 0);
        on.map(|feature| Record::FeatureSet {
            name: feature.name.to_owned(),
            level: feature.level_default,
        })
    }

    pub fn decide_update_features(
        &self,
        updates: &[FeatureUpdate],
        validate_only: bool,
        quorum: &QuorumSupport,
    ) -> Result<Decision<()>, Error> {
        let mut records = Vec::new();
        let mut seen = BTreeSet::new();
        for update in updates {
            let refuse = |reason| Error::InvalidFeature { name: update.name.clone(), reason };
            if !seen.insert(&update.name) {
                return Err(refuse(FeatureRefusal::Repeated));
            }
            if self.check_update(update, quorum).map_err(refuse)? {
                let (name, level) = (update.name.clone(), update.level);
                records.push(Record::FeatureSet { name, level });
            }
        }
        if validate_only {
            records.clear();
        }
        Ok(Decision { records, response: () })
    }

    /// Validates one update, and returns whether it changes anything.
    fn check_update(
        &self,
        update: &FeatureUpdate,
        quorum: &QuorumSupport,
    ) -> Result<bool, FeatureRefusal> {
        let FeatureUpdate { name, level, may_lower } = update;
        let feature = Feature::find(name).ok_or(FeatureRefusal::Unknown)?;
        let supported = quorum.active.levels(name);
        if !supported.contains(level) {
            let (min, max) = supported.into_inner();
            return Err(FeatureRefusal::Unsupported { level: *level, min, max });
        }
        let current = self.feature_level(name);
        if *level == current {
            return Ok(false);
        }
        if *level < current && !feature.is_reversible {
            return Err(FeatureRefusal::Irreversible);
        }
        if *level < current && !may_lower {
            return Err(FeatureRefusal::Lower { level: *level, current });
        }
        if *level > current && *may_lower {
            return Err(FeatureRefusal::Higher { level: *level, current });
        }
        let reserved = [(SECURITY_VERSION, AUDIT_TOPIC), (REGISTRY_VERSION, SCHEMAS_TOPIC)];
        for (_, topic) in reserved.into_iter().filter(|(by, _)| by == name && current == 0) {
            if self.topic(topic).is_some() {
                return Err(FeatureRefusal::ReservesTopic(topic));
            }
        }
        let holdouts = self.holdouts(update, quorum);
        if !holdouts.is_empty() {
            return Err(FeatureRefusal::NotSupportedByAll { level: *level, holdouts });
        }
        Ok(true)
    }

    /// Fenced brokers count too: they must be able to return with their replicas.
    fn holdouts(&self, update: &FeatureUpdate, quorum: &QuorumSupport) -> Vec<Holdout> {
        let lacks = |build: &SupportedFeatures| !build.levels(&update.name).contains(&update.level);
        let controllers = quorum.others.iter().filter_map(|(id, build)| match build {
            Some(build) => lacks(build).then_some(Holdout::Controller(*id)),
            // It may run the oldest release.
            None => {
                lacks(&SupportedFeatures::default()).then_some(Holdout::UnreachableController(*id))
            }
        });
        let nodes = self.nodes().filter(|node| lacks(&node.features));
        controllers.chain(nodes.map(|node| Holdout::Node(node.role, node.id))).collect()
    }
}
