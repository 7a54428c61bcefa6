//! Which of the load's further checks the cluster and the user's permissions allow.

use thalweg_proto::admin::v1::{DescribeFeaturesRequest, FeatureDescription};
use thalweg_types::access::Operation;

use crate::names::Part;
use crate::permissions;
use crate::run::Run;
use crate::step::{GATEWAY, Problem};

const FEATURE: &str = "thalweg.version";

/// It brings request ids and the rule for added partitions. Gateways that know it also know `done`.
const LEVEL: i32 = 5;

/// An error is the result of the checks that it rules out.
pub(super) struct Scope {
    /// Request ids and the group.
    pub(super) features: Result<(), Problem>,
    pub(super) added_partition: Result<(), Problem>,
}

impl Scope {
    pub(super) async fn find(run: &Run<'_>) -> Self {
        let describe = async || {
            Ok(run
                .gateway
                .admin()
                .describe_features(DescribeFeaturesRequest {})
                .await?
                .into_inner())
        };
        let described = run.steps.retried(GATEWAY, "look up the features", describe).await;
        let features = described.and_then(|described| require_level(&described.features));
        let added_partition = match features.clone() {
            Ok(()) => permissions::require(run, Operation::Alter, Part::Load).await,
            lacking => lacking,
        };
        Self { features, added_partition }
    }
}

fn require_level(features: &[FeatureDescription]) -> Result<(), Problem> {
    let feature = features.iter().find(|feature| feature.name == FEATURE);
    let reason = match feature.map_or((0, 0), |it| (it.level, it.level_max)) {
        // Such a gateway ignores a request id, and would store every repeat.
        (_, ..LEVEL) => format!("the gateway's release does not know {FEATURE} {LEVEL}"),
        (level @ ..LEVEL, _) => {
            format!("the feature version {FEATURE} is {level}, and not {LEVEL}")
        }
        _ => return Ok(()),
    };
    Err(Problem::Skipped(reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_the_cluster_and_the_gateway_must_have_the_level() {
        let reason = |level, level_max| {
            let name = FEATURE.to_owned();
            let feature = FeatureDescription { name, level, level_max, ..Default::default() };
            require_level(&[feature]).err().map(|problem| problem.to_string())
        };
        assert_eq!(reason(5, 6), None);
        assert_eq!(reason(4, 5).unwrap(), "the feature version thalweg.version is 4, and not 5");
        assert_eq!(reason(5, 4).unwrap(), "the gateway's release does not know thalweg.version 5");
    }
}
