//! The cluster's feature versions. They are read from the metadata image and changed by the controller.

use std::collections::BTreeSet;

use thalweg_metadata_core::FEATURES;
use thalweg_metadata_feed::own_features;
use thalweg_proto::admin::v1 as proto;
use thalweg_proto::internal::controller::v1 as controller;
use thalweg_rpc::Error;

use crate::call::Call;
use crate::convert;

/// Features of one call.
const UPDATES_MAX: usize = 1_000;

pub(super) async fn describe(
    call: &Call,
    _: proto::DescribeFeaturesRequest,
) -> Result<proto::DescribeFeaturesResponse, Error> {
    let image = call.image();
    let known = FEATURES.iter().map(|feature| feature.name);
    let names: BTreeSet<&str> = known.chain(image.features().map(|(name, _)| name)).collect();
    let describe = |name: &str| {
        let (min, max) = own_features().levels(name).into_inner();
        proto::FeatureDescription {
            name: name.to_owned(),
            level: image.feature_level(name).into(),
            level_min: min.into(),
            level_max: max.into(),
        }
    };
    Ok(proto::DescribeFeaturesResponse {
        features: names.into_iter().map(describe).collect(),
        metadata_index: image.position().index.0,
    })
}

pub(super) async fn update(
    call: &Call,
    request: proto::UpdateFeaturesRequest,
) -> Result<proto::UpdateFeaturesResponse, Error> {
    convert::some_but_at_most("updates", request.updates.len(), UPDATES_MAX)?;
    let update = |update: proto::FeatureUpdate| controller::FeatureUpdate {
        name: update.name,
        level: update.level,
        downgrade: update.downgrade,
    };
    let updates = request.updates.into_iter().map(update).collect();
    let index = call.controller().call_feature_update(updates, request.validate_only).await?;
    call.see(index).await;
    Ok(proto::UpdateFeaturesResponse {})
}
