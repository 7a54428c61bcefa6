//! The levels that features have been raised to.

use std::ops::RangeInclusive;
use std::sync::Arc;

use super::Image;
use crate::error::Error;
use crate::features::{FEATURES, SupportedFeatures, THALWEG_VERSION};
use crate::record::Record;

impl Image {
    /// The level at which a feature works; 0: it is off.
    pub fn feature_level(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or(0)
    }

    /// Whether there is a cluster, and it has yet to be [raised](Self::decide_raise_from_below_floor).
    pub fn is_below_floor(&self) -> bool {
        self.cluster_id().is_some()
            && FEATURES.iter().any(|it| self.feature_level(it.name) < it.level_min)
    }

    /// Features that are on, in order of name.
    pub fn features(&self) -> impl Iterator<Item = (&str, i16)> {
        self.features.iter().map(|(name, level)| (name.as_str(), *level))
    }

    /// Refuses a build that cannot work at the cluster's levels.
    pub fn check_build(&self, build: &SupportedFeatures) -> Result<(), Error> {
        self.check_features(build, |level, supported| supported.contains(&level))
    }

    /// Refuses a build that cannot even read this metadata. Every build reads what lies below its floor.
    pub fn check_readable(&self, build: &SupportedFeatures) -> Result<(), Error> {
        self.check_features(build, |level, supported| level <= *supported.end())
    }

    fn check_features(
        &self,
        build: &SupportedFeatures,
        fits: fn(i16, &RangeInclusive<i16>) -> bool,
    ) -> Result<(), Error> {
        let enabled = self.features().map(|(name, _)| name);
        for name in enabled.chain(build.iter().map(|(name, _)| name)) {
            let (level, supported) = (self.feature_level(name), build.levels(name));
            if !fits(level, &supported) {
                let (min, max) = supported.into_inner();
                return Err(Error::IncompatibleBuild { name: name.to_owned(), level, min, max });
            }
        }
        Ok(())
    }

    /// Refuses facts that need a level which the cluster has not reached. A level that an earlier one of the facts sets counts.
    pub fn check_levels(&self, records: &[Record]) -> Result<(), Error> {
        let mut reached = self.feature_level(THALWEG_VERSION);
        for record in records {
            if let Record::FeatureSet { name, level } = record
                && name == THALWEG_VERSION
            {
                reached = *level;
            }
            if let Some(missing) = record.required_level().filter(|it| reached < it.level) {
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
