//! The meaning of each [`CompactionState`], shared by the broker that reports it and the tools that show it.

use crate::admin::v1::CompactionState;

/// As metrics and commands spell it: `min_lag`.
pub fn state_name(state: CompactionState) -> String {
    state.as_str_name().trim_start_matches("COMPACTION_STATE_").to_lowercase()
}

/// Whether the last round failed.
pub fn has_failed(state: CompactionState) -> bool {
    matches!(state, CompactionState::Damaged | CompactionState::DiskFull | CompactionState::Failed)
}

/// Whether no round begins until an operator allows it.
pub fn is_off(state: CompactionState) -> bool {
    state == CompactionState::Disabled
}
