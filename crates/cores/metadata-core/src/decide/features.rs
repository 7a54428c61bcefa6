//! Raising and lowering the levels of features (KIP-584). The changes of one request happen all or none.

use std::collections::{BTreeMap, BTreeSet};

use super::Decision;
use crate::error::{Error, FeatureRefusal, Holdout};
use crate::features::{FEATURES, Feature, GROUP_VERSION, SupportedFeatures};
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
        FEATURES.iter().map(|it| Record::FeatureSet { name: it.name.into(), level: it.level_max })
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
        Feature::find(name).ok_or(FeatureRefusal::Unknown)?;
        let supported = quorum.active.levels(name);
        if !supported.contains(level) {
            let (min, max) = supported.into_inner();
            return Err(FeatureRefusal::Unsupported { level: *level, min, max });
        }
        let current = self.feature_level(name);
        if *level == current {
            return Ok(false);
        }
        if *level < current && name != GROUP_VERSION {
            return Err(FeatureRefusal::Irreversible);
        }
        if *level < current && !may_lower {
            return Err(FeatureRefusal::Lower { level: *level, current });
        }
        if *level > current && *may_lower {
            return Err(FeatureRefusal::Higher { level: *level, current });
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
            // It may run the previous release, which has the switch too.
            None => (update.name != GROUP_VERSION).then_some(Holdout::UnreachableController(*id)),
        });
        let nodes = self.nodes().filter(|node| lacks(&node.features));
        controllers.chain(nodes.map(|node| Holdout::Node(node.role, node.id))).collect()
    }
}
