//! The feature versions that this process reports.

use std::sync::LazyLock;

use thalweg_metadata_core::SupportedFeatures;

/// Names a feature for which a debug build claims one more version, so that the upgrade test has a next release without compiling one.
const NEXT_LEVEL_VARIABLE: &str = "THALWEG_TEST_NEXT_LEVEL";

/// The feature versions that this process supports.
pub fn own_features() -> SupportedFeatures {
    static OWN: LazyLock<SupportedFeatures> =
        LazyLock::new(|| match std::env::var(NEXT_LEVEL_VARIABLE) {
            Ok(name) if cfg!(debug_assertions) => SupportedFeatures::known().with_next_level(&name),
            _ => SupportedFeatures::known(),
        });
    OWN.clone()
}
