//! UpdateFeatures (KIP-584), and what ApiVersions says of features.

use thalweg_kafka::messages::update_features::{FeatureUpdateKey, UpdatableFeatureResult};
use thalweg_kafka::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use thalweg_kafka::{Features, KafkaString};
use thalweg_metadata_core::{FEATURES, FeatureUpdate, Image};
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, LogIndex};

use crate::{Call, admin_code};

/// Values of `upgrade_type`.
const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;
const UNSAFE_DOWNGRADE: i8 = 3;

/// First request version that says whether a feature is upgraded or downgraded.
const UPGRADE_TYPE_SINCE: i16 = 1;

/// The features that this build supports, and those that are enabled.
pub fn features(image: &Image) -> Features {
    let own = thalweg_metadata_feed::own_features();
    let supported = FEATURES.iter().map(|feature| {
        let (min, max) = own.levels(feature.name).into_inner();
        (feature.name, min, max)
    });
    let finalized = image.features().map(|(name, level)| (name.to_owned(), level));
    Features {
        supported: supported.collect(),
        epoch: i64::try_from(image.position().index.0).unwrap_or(i64::MAX),
        finalized: finalized.collect(),
    }
}

pub(crate) async fn update_features(
    call: &Call<'_>,
    request: UpdateFeaturesRequest,
) -> UpdateFeaturesResponse {
    let (member, version) = (call.member, call.context.api_version);
    let names: Vec<_> = request.feature_updates.iter().map(|one| one.feature.clone()).collect();
    let image = member.image();
    let updates = request.feature_updates.into_iter().map(|wanted| update(&image, version, wanted));
    let updated = match updates.collect::<Result<Vec<_>, _>>() {
        Ok(updates) => member.controller().update_features(updates, request.validate_only).await,
        Err(error) => Err(error),
    };
    if let Ok(index) = updated {
        member.served(index).await;
    }
    answer(&names, &updated)
}

fn update(image: &Image, version: i16, wanted: FeatureUpdateKey) -> Result<FeatureUpdate, Error> {
    let (name, level) = (wanted.feature.to_string(), wanted.max_version_level);
    let may_lower = match wanted.upgrade_type {
        // In older requests the flag only permits a downgrade. It does not ask for one.
        _ if version < UPGRADE_TYPE_SINCE => {
            wanted.allow_downgrade && level < image.feature_level(&name)
        }
        UPGRADE => false,
        SAFE_DOWNGRADE | UNSAFE_DOWNGRADE => true,
        other => {
            let message = format!("feature {name:?}: unknown upgrade type {other}");
            return Err(Error::new(ErrorCode::InvalidUpdateVersion, message).not_applied());
        }
    };
    Ok(FeatureUpdate { name, level, may_lower })
}

/// The updates are atomic, so one error is reported for the whole call, and for each feature in the versions that have such a field.
fn answer(names: &[KafkaString], updated: &Result<LogIndex, Error>) -> UpdateFeaturesResponse {
    let (error_code, error_message) = match updated {
        Ok(_) => (ErrorCode::None.code(), None),
        Err(error) => {
            (admin_code(error.code).code(), Some(KafkaString::from(error.message.clone())))
        }
    };
    let result = |feature: &KafkaString| UpdatableFeatureResult {
        feature: feature.clone(),
        error_code,
        error_message: error_message.clone(),
    };
    UpdateFeaturesResponse {
        throttle_time_ms: 0,
        error_code,
        error_message: error_message.clone(),
        results: names.iter().map(result).collect(),
    }
}
