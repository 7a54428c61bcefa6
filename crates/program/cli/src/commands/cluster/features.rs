//! `thalweg cluster features`.

use serde_json::json;
use thalweg_metadata_core::FEATURES;
use thalweg_proto::admin::v1 as proto;

use super::arguments::FeatureLevel;
use crate::arguments::OutputFormat;
use crate::client::{Failure, Server};
use crate::output;

pub(super) async fn run(
    server: &Server,
    levels: Vec<FeatureLevel>,
    downgrade: bool,
    validate_only: bool,
    format: OutputFormat,
) -> Result<(), Failure> {
    if !levels.is_empty() {
        let update = |FeatureLevel { name, level }| proto::FeatureUpdate { name, level, downgrade };
        let updates = levels.into_iter().map(update).collect();
        let request = proto::UpdateFeaturesRequest { updates, validate_only };
        server.admin().update_features(request).await.map_err(|status| server.failed(status))?;
    }
    let features = describe(server).await?;
    let facts: Vec<_> = features
        .iter()
        .map(|feature| {
            json!({
                "name": feature.name,
                "level": feature.level,
                "level_min": feature.level_min,
                "level_max": feature.level_max,
            })
        })
        .collect();
    let rows = features.iter().map(|feature| {
        let supported = format!("{} to {}", feature.level_min, feature.level_max);
        vec![feature.name.clone(), feature.level.to_string(), supported]
    });
    Ok(output::write(format, &facts, &["feature", "level", "supported"], rows.collect())?)
}

/// Raises every feature as far as the gateway supports it, and fails if that is less than this release has.
pub(super) async fn raise_all(
    server: &Server,
    validate_only: bool,
    format: OutputFormat,
) -> Result<(), Failure> {
    let features = describe(server).await?;
    let behind = features.iter().filter(|it| it.level < it.level_max);
    let levels = behind.map(|it| FeatureLevel { name: it.name.clone(), level: it.level_max });
    run(server, levels.collect(), false, validate_only, format).await?;
    match beyond(&features).as_slice() {
        [] => Ok(()),
        left => Err(Failure::Incomplete(format!(
            "not raised to {}, because {} runs an older release than this command; upgrade every \
             node, and repeat it",
            left.join(", "),
            server.uri
        ))),
    }
}

/// The feature versions of this release that the gateway does not support.
fn beyond(features: &[proto::FeatureDescription]) -> Vec<String> {
    let left = FEATURES.iter().filter(|own| {
        !features.iter().any(|it| it.name == own.name && it.level_max >= own.level_max.into())
    });
    left.map(|it| format!("{}={}", it.name, it.level_max)).collect()
}

async fn describe(server: &Server) -> Result<Vec<proto::FeatureDescription>, Failure> {
    let response = server.admin().describe_features(proto::DescribeFeaturesRequest {}).await;
    Ok(response.map_err(|status| server.failed(status))?.into_inner().features)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_levels_that_an_older_gateway_lacks_are_named() {
        let mut features = Vec::from_iter(FEATURES.iter().map(|it| proto::FeatureDescription {
            name: it.name.to_owned(),
            level_max: it.level_max.into(),
            ..Default::default()
        }));
        assert!(beyond(&features).is_empty());
        features[1].level_max -= 1;
        assert_eq!(beyond(&features[1..]), ["archive.version=1", "group.version=1"]);
    }
}
