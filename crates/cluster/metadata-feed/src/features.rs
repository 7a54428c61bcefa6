//! The feature levels that this process reports.

use std::sync::LazyLock;

use thalweg_metadata_core::SupportedFeatures;

/// Names a feature of which a debug build claims one level more, so that the upgrade test has a next release without compiling one.
const NEXT_LEVEL_VARIABLE: &str = "THALWEG_TEST_NEXT_LEVEL";

/// The levels that this process can work at.
pub fn own_features() -> SupportedFeatures {
    static OWN: LazyLock<SupportedFeatures> =
        LazyLock::new(|| match std::env::var(NEXT_LEVEL_VARIABLE) {
            Ok(name) if cfg!(debug_assertions) => SupportedFeatures::known().with_next_level(&name),
            _ => SupportedFeatures::known(),
        });
    OWN.clone()
}
