//! `thalweg cluster features`.

use serde_json::json;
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

/// The feature versions that the gateway supports and the cluster has not reached.
pub(super) async fn latest(server: &Server) -> Result<Vec<FeatureLevel>, Failure> {
    let behind = describe(server).await?.into_iter().filter(|it| it.level < it.level_max);
    Ok(behind.map(|it| FeatureLevel { name: it.name, level: it.level_max }).collect())
}

async fn describe(server: &Server) -> Result<Vec<proto::FeatureDescription>, Failure> {
    let response = server.admin().describe_features(proto::DescribeFeaturesRequest {}).await;
    Ok(response.map_err(|status| server.failed(status))?.into_inner().features)
}
