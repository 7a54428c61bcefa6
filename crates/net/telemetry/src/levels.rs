//! Log levels of the running process, by logger: `root`, or the crate or module that a line comes from.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::{EnvFilter, Registry, reload};

const ROOT: &str = "root";

/// Offered besides those that the filter of the start names.
const LOGGERS: &[&str] = &[
    ROOT,
    "openraft",
    "thalweg",
    "thalweg_broker",
    "thalweg_controller",
    "thalweg_coordinator",
    "thalweg_gateway",
    "thalweg_kafka",
    "thalweg_metadata_feed",
    "thalweg_raft",
    "thalweg_rpc",
    "thalweg_storage",
];

/// A process has one subscriber, so it has one of these.
static INSTALLED: Mutex<Option<(Levels, Handle)>> = Mutex::new(None);

type Handle = reload::Handle<EnvFilter, Registry>;

#[derive(Debug, Clone)]
struct Levels {
    /// The filter that the process started with.
    initial: String,
    changed: BTreeMap<String, LevelFilter>,
}

/// Why no level was changed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum LevelError {
    #[error("unknown logger {name:.100}; the loggers are {known}")]
    Logger { name: String, known: String },
    #[error("unknown log level {0:.100}; the levels are OFF, ERROR, WARN, INFO, DEBUG and TRACE")]
    Level(String),
    #[error("logging is not initialised in this process")]
    NotInstalled,
}

pub(crate) fn install(filter: &str, handle: Handle) {
    *INSTALLED.lock() = Some((Levels::new(filter), handle));
}

/// Every logger with its level, such as `INFO`.
pub fn log_levels() -> BTreeMap<String, String> {
    INSTALLED.lock().as_ref().map(|(levels, _)| levels.all()).unwrap_or_default()
}

/// Gives loggers a level, or with `None` the one they started with. All are changed or none.
///
/// # Errors
/// An unknown logger or level.
pub fn set_log_levels(
    changes: &[(String, Option<String>)],
    validate_only: bool,
) -> Result<(), LevelError> {
    let mut installed = INSTALLED.lock();
    let (levels, handle) = installed.as_mut().ok_or(LevelError::NotInstalled)?;
    let next = levels.with(changes)?;
    if !validate_only && next.changed != levels.changed {
        let filter = next.filter();
        tracing::info!(filter, "log filter changed");
        handle.reload(EnvFilter::new(filter)).map_err(|_| LevelError::NotInstalled)?;
        *levels = next;
    }
    Ok(())
}

impl Levels {
    fn new(filter: &str) -> Self {
        Self { initial: filter.to_owned(), changed: BTreeMap::new() }
    }

    fn with(&self, changes: &[(String, Option<String>)]) -> Result<Self, LevelError> {
        let (known, mut next) = (self.all(), self.clone());
        for (name, level) in changes {
            if !known.contains_key(name) {
                let known = known.into_keys().collect::<Vec<_>>().join(", ");
                return Err(LevelError::Logger { name: name.clone(), known });
            }
            match level {
                Some(level) => next.changed.insert(name.clone(), parse_level(level)?),
                None => next.changed.remove(name),
            };
        }
        Ok(next)
    }

    /// Of two directives for one logger, the later one counts.
    fn filter(&self) -> String {
        self.changed.iter().fold(self.initial.clone(), |filter, (name, level)| {
            match name.as_str() {
                ROOT => format!("{filter},{level}"),
                _ => format!("{filter},{name}={level}"),
            }
        })
    }

    fn all(&self) -> BTreeMap<String, String> {
        let filter = self.filter();
        let set: BTreeMap<_, _> = filter.split(',').filter_map(directive).collect();
        let level = |name: &str| {
            // The longest prefix decides, which is the last of them in this order.
            let nearest = set.iter().rfind(|(prefix, _)| name.starts_with(**prefix));
            let level = nearest.map(|(_, level)| level).or_else(|| set.get(ROOT));
            level.unwrap_or(&LevelFilter::OFF).to_string().to_uppercase()
        };
        LOGGERS.iter().chain(set.keys()).map(|name| ((*name).to_owned(), level(name))).collect()
    }
}

/// Logger and level of `info`, `thalweg` or `thalweg=info`; `None` for a directive about spans or fields.
fn directive(text: &str) -> Option<(&str, LevelFilter)> {
    match text.split_once('=') {
        _ if text.is_empty() || text.contains('[') => None,
        Some((name, level)) => Some((name, level.parse().ok()?)),
        None => Some(text.parse().map_or((text, LevelFilter::TRACE), |level| (ROOT, level))),
    }
}

fn parse_level(text: &str) -> Result<LevelFilter, LevelError> {
    let level = match text.trim() {
        "" => None,
        // Kafka's tools offer it.
        fatal if fatal.eq_ignore_ascii_case("fatal") => Some(LevelFilter::ERROR),
        level => level.parse().ok(),
    };
    level.ok_or_else(|| LevelError::Level(text.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(name: &str, level: Option<&str>) -> [(String, Option<String>); 1] {
        [(name.to_owned(), level.map(str::to_owned))]
    }

    #[test]
    fn a_logger_follows_the_nearest_one_that_is_set_and_goes_back_to_the_start() {
        let start = Levels::new("info,openraft=warn,thalweg_raft=error");
        let changed = start.with(&change("thalweg", Some("debug "))).unwrap();
        let all = changed.all();
        let levels = [ROOT, "openraft", "thalweg_raft", "thalweg_broker"].map(|name| &all[name]);
        assert_eq!(levels, ["INFO", "WARN", "ERROR", "DEBUG"]);
        assert_eq!(changed.with(&change("thalweg", None)).unwrap().all(), start.all());
    }

    #[test]
    fn a_clients_text_never_becomes_part_of_the_filter() {
        let levels = Levels::new("info");
        assert!(matches!(
            levels.with(&change("h2=trace,root", Some("INFO"))),
            Err(LevelError::Logger { .. })
        ));
        assert!(matches!(levels.with(&change(ROOT, Some("info,h2"))), Err(LevelError::Level(_))));
    }
}
