//! Which key a misspelt key or variable means.

use crate::catalogue::{KEYS, Key, PREFIX};

/// The known key a misspelt one most probably means: the one that Kafka calls so, or the fewest edits, if they are few.
pub(crate) fn nearest(path: &str) -> Option<&'static str> {
    const EDITS_MAX: usize = 4;
    if path.len() > 120 {
        return None;
    }
    let path = &path.to_lowercase();
    if let Some(key) = KEYS.iter().find(|key| key.broker_config == Some(path)) {
        return Some(key.path);
    }
    let same_last = |key: &&Key| {
        let last = |path: &str| path.rsplit('.').next().unwrap_or_default().to_owned();
        last(key.path) == last(path)
    };
    KEYS.iter()
        .map(|key| (strsim::levenshtein(path, key.path), key))
        .min_by_key(|(distance, _)| *distance)
        .filter(|(distance, _)| *distance <= EDITS_MAX)
        .map(|(_, key)| key)
        .or_else(|| KEYS.iter().find(same_last))
        .map(|key| key.path)
}

/// The known variable that differs from `name` only in underscores and letter case. Other names are left alone: Kubernetes, for one, sets
/// `THALWEG_BROKER_PORT` for a service of that name.
pub(crate) fn variable_meant(name: &str) -> Option<String> {
    let letters =
        |name: &str| name.to_uppercase().replace(|c: char| !c.is_ascii_alphanumeric(), "");
    let name = Some(letters(name)).filter(|name| name.starts_with(PREFIX))?;
    KEYS.iter().map(Key::variable).find(|variable| letters(variable) == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_key_is_found_whatever_the_case_and_the_section() {
        for typed in ["broker.log.segment_byte", "BROKER.LOG.SEGMENT_BYTES", "segment_bytes"] {
            assert_eq!(nearest(typed), Some("broker.log.segment_bytes"), "{typed}");
        }
        assert_eq!(nearest("completely.different"), None);
    }

    #[test]
    fn kafkas_name_leads_to_the_key_that_sets_it() {
        assert_eq!(nearest("connections.max.reauth.ms"), Some("sasl.session_ms"));
    }
}
