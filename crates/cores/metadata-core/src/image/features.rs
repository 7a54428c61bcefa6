//! The levels that features have been raised to.

use std::sync::Arc;

use super::Image;
use crate::error::Error;
use crate::features::{
    SHARE_VERSION, STAND_IN_LEVEL, STREAMS_VERSION, SupportedFeatures, THALWEG_VERSION,
    TRANSACTION_VERSION,
};
use crate::record::Record;

impl Image {
    /// The level at which a feature works; 0: it is off.
    pub fn feature_level(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or(0)
    }

    /// Whether anything transactional may be stored.
    pub fn has_transactions(&self) -> bool {
        self.feature_level(TRANSACTION_VERSION) > 0
    }

    pub fn has_share_groups(&self) -> bool {
        self.feature_level(SHARE_VERSION) > 0
    }

    pub fn has_streams_groups(&self) -> bool {
        self.feature_level(STREAMS_VERSION) > 0
    }

    /// Whether the cluster has [`STAND_IN_LEVEL`].
    pub fn has_stand_ins(&self) -> bool {
        self.feature_level(THALWEG_VERSION) >= STAND_IN_LEVEL
    }

    /// Features that are on, in order of name.
    pub fn features(&self) -> impl Iterator<Item = (&str, i16)> {
        self.features.iter().map(|(name, level)| (name.as_str(), *level))
    }

    /// Refuses a build that cannot work at the cluster's levels.
    pub fn check_build(&self, build: &SupportedFeatures) -> Result<(), Error> {
        let enabled = self.features().map(|(name, _)| name);
        for name in enabled.chain(build.iter().map(|(name, _)| name)) {
            let (level, supported) = (self.feature_level(name), build.levels(name));
            if !supported.contains(&level) {
                let (min, max) = supported.into_inner();
                return Err(Error::IncompatibleBuild { name: name.to_owned(), level, min, max });
            }
        }
        Ok(())
    }

    /// Refuses facts that need a level which the cluster has not reached. A level that an earlier one of the facts sets counts.
    pub fn check_levels(&self, records: &[Record]) -> Result<(), Error> {
        let mut image = self.clone();
        for record in records {
            if let Record::FeatureSet { name, level } = record {
                image.set_feature(name, *level);
            }
            let required = record.required_level();
            if let Some(missing) = required.filter(|it| image.feature_level(it.feature) < it.level)
            {
                return Err(Error::LevelTooLow(missing));
            }
        }
        Ok(())
    }

    pub(super) fn set_feature(&mut self, name: &str, level: i16) {
        let features = Arc::make_mut(&mut self.features);
        match level {
            0 => features.remove(name),
            _ => features.insert(name.to_owned(), level),
        };
    }
}
