//! Gathers the layers, strongest last, and turns them into settings.

use std::collections::{BTreeMap, HashMap};
use std::ffi::OsString;
use std::path::PathBuf;

use config::{Config, Environment, Source as _, Value, ValueKind};

use crate::catalogue::{self, Default, KEYS, Key, Kind, PREFIX, RELATIONS, Relation, Service};
use crate::check::{self, Checked};
use crate::error::{Problem, SettingsError};
use crate::sections::Settings;
use crate::spelling::{nearest, variable_meant};
use crate::{advertised, file};

/// Where a value is from.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
pub enum Source {
    #[display("default")]
    Default,
    /// A default that `thalweg dev` has in place of the usual one.
    #[display("default of dev")]
    Dev,
    #[display("file {}", _0.display())]
    File(PathBuf),
    /// Name of the variable.
    #[display("environment {_0}")]
    Environment(String),
    /// The flag as typed, with its dashes.
    #[display("flag {_0}")]
    Flag(&'static str),
}

/// The layers of one start, before they are read.
#[derive(Debug, Clone, std::default::Default)]
pub struct Layers {
    dev_defaults: Vec<(&'static str, String)>,
    file: Option<PathBuf>,
    variables: Vec<(OsString, OsString)>,
    /// Key, flag and value. Those that are not given are kept for the message about a missing key.
    flags: Vec<(&'static str, &'static str, Option<String>)>,
    memory_bytes: Option<u64>,
}

/// Checked settings, with the origin of every value.
#[derive(Debug, Clone)]
pub struct Loaded {
    pub settings: Settings,
    pub(crate) service: Service,
    pub(crate) values: BTreeMap<&'static str, (Checked, Source)>,
}

/// Raw values by key path, weaker layers overwritten by stronger ones.
type Raw = BTreeMap<String, (Value, Source)>;

impl Layers {
    pub fn new() -> Self {
        Self::default()
    }

    /// Replaces a default for `thalweg dev`. Every other layer is stronger.
    #[must_use]
    pub fn dev_default(mut self, key: &'static str, value: impl ToString) -> Self {
        self.dev_defaults.push((key, value.to_string()));
        self
    }

    /// The TOML file, if one is given.
    #[must_use]
    pub fn file(mut self, path: Option<PathBuf>) -> Self {
        self.file = path;
        self
    }

    /// The process environment, or what stands for it; names that do not begin with `THALWEG__` are ignored.
    #[must_use]
    pub fn environment(
        mut self,
        variables: impl IntoIterator<Item = (OsString, OsString)>,
    ) -> Self {
        self.variables = variables.into_iter().collect();
        self
    }

    /// A flag as typed (`--kafka-address`), the key it sets, and its value if it was given.
    #[must_use]
    pub fn flag(
        mut self,
        key: &'static str,
        flag: &'static str,
        value: Option<impl ToString>,
    ) -> Self {
        self.flags.push((key, flag, value.map(|value| value.to_string())));
        self
    }

    /// The memory that the process may use, which some defaults follow. Plenty if it is not given.
    #[must_use]
    pub fn memory(mut self, bytes: Option<u64>) -> Self {
        self.memory_bytes = bytes;
        self
    }

    /// A line for each variable that is ignored because it is misspelt.
    pub fn warnings(&self) -> Vec<String> {
        let names = self.variables.iter().filter_map(|(name, _)| name.to_str());
        let warning = |name| {
            Some(format!("variable {name} is ignored; did you mean {}?", variable_meant(name)?))
        };
        names.filter(|name| !name.starts_with("THALWEG__")).filter_map(warning).collect()
    }

    /// Merges and checks everything, for one service. What others read is checked too, so that one file serves them all, but may be missing.
    ///
    /// # Errors
    /// All problems found, not only the first.
    pub fn load(self, service: Service) -> Result<Loaded, SettingsError> {
        let mut problems = Vec::new();
        let memory_bytes = self.memory_bytes;
        let flags = self.flags.iter().map(|(key, flag, _)| (*key, *flag)).collect();
        let raw = self.gather(&mut problems);
        let mut values = check_all(&raw, &mut problems);
        if problems.iter().any(|problem| matches!(problem, Problem::File { .. })) {
            // A key that seems to be missing may well be in that file.
            return Err(SettingsError { problems });
        }
        fill_defaults(service, &mut values, &raw, &flags, &mut problems);
        if let Some(memory_bytes) = memory_bytes {
            fit_defaults(&mut values, service, memory_bytes);
        }
        if problems.is_empty() {
            check_relations(&values, &mut problems);
        }
        if !problems.is_empty() {
            return Err(SettingsError { problems });
        }
        match typed(&values) {
            Ok(settings) => {
                let settings = Settings { memory_bytes, ..settings };
                let loaded = Loaded { settings, service, values };
                problems.extend(loaded.not_a_voter());
                problems.extend(loaded.settings.missing_tls_files(service));
                problems.extend(loaded.settings.security_problems(service));
                problems.extend(loaded.settings.sasl.token.missing());
                problems.extend(loaded.settings.sso_problems(service));
                if problems.is_empty() { Ok(loaded) } else { Err(SettingsError { problems }) }
            }
            Err(error) => Err(SettingsError { problems: vec![Problem::Typed(error.to_string())] }),
        }
    }

    fn gather(self, problems: &mut Vec<Problem>) -> Raw {
        let mut raw = Raw::new();
        if let Some(path) = self.file {
            let source = Source::File(path.clone());
            let read = file::read(&path).and_then(|table| flatten("", table, &source, &mut raw));
            problems.extend(read.err().map(|reason| Problem::File { path, reason }));
        }
        match variables(self.variables) {
            Ok(found) => raw.extend(found),
            Err(problem) => problems.push(problem),
        }
        for (key, flag, value) in self.flags {
            raw.extend(value.map(|it| (key.to_owned(), (Value::from(it), Source::Flag(flag)))));
        }
        for (key, value) in self.dev_defaults {
            raw.entry(key.to_owned()).or_insert_with(|| (Value::from(value), Source::Dev));
        }
        raw
    }
}

impl Loaded {
    /// Where the value of `key` is from; `None` for a key that does not exist.
    pub fn source(&self, key: &str) -> Option<&Source> {
        self.values.get(key).map(|(_, source)| source)
    }

    /// Refuses a controller that is not among the voters, because it would wait indefinitely.
    fn not_a_voter(&self) -> Option<Problem> {
        let controller = &self.settings.controller;
        let is_voter = controller.voters.iter().any(|voter| voter.node_id == controller.node_id);
        if self.service != Service::Controller || is_voter {
            return None;
        }
        let ids: Vec<_> = controller.voters.iter().map(|voter| voter.node_id.to_string()).collect();
        Some(Problem::BadValue {
            key: "controller.node_id",
            value: controller.node_id.to_string(),
            origin: self.source("controller.node_id").cloned().unwrap_or(Source::Default),
            allowed: format!("one of the ids in `controller.voters`: {}", ids.join(", ")),
        })
    }

    /// The Kafka broker configs that the operator has set explicitly, under Kafka's names.
    pub fn broker_configs(&self) -> Vec<(&'static str, String)> {
        KEYS.iter()
            .filter_map(|key| {
                let (value, source) = self.values.get(key.path)?;
                let name = key.broker_config?;
                // Kafka has no number that leaves these to the cluster.
                let is_unset =
                    matches!(name, "default.replication.factor" | "transaction.state.log.min.isr")
                        && value.plain() == "0";
                (*source != Source::Default && !is_unset).then(|| (name, value.plain()))
            })
            .chain(self.derived_configs())
            .collect()
    }

    /// Those that have another unit or form in Kafka, or a second name.
    fn derived_configs(&self) -> impl Iterator<Item = (&'static str, String)> {
        let groups = &self.settings.coordinator.groups;
        let minutes = groups.offsets_retention_ms.div_ceil(60_000).min(i32::MAX as u64);
        let derived = [
            (
                "coordinator.groups.members_max",
                "group.consumer.max.size",
                groups.members_max.to_string(),
            ),
            (
                "coordinator.groups.offsets_retention_ms",
                "offsets.retention.minutes",
                minutes.to_string(),
            ),
        ];
        let set =
            derived.into_iter().filter(|(key, ..)| self.source(key) != Some(&Source::Default));
        set.map(|(_, name, value)| (name, value))
            .chain(self.settings.listener_configs(self.service))
    }
}

/// Reads the environment. Values stay text here and get their type from the catalogue: guessing types would turn a node called `12`
/// into a number, and list parsing would turn every string into a list.
fn variables(variables: Vec<(OsString, OsString)>) -> Result<Raw, Problem> {
    let mut named = HashMap::new();
    for (name, value) in variables {
        let Some(name) = name.to_str().filter(|name| name.starts_with("THALWEG__")) else {
            continue;
        };
        let Some(value) = value.to_str() else {
            return Err(Problem::Environment(format!("{name} is not valid UTF-8")));
        };
        named.insert(name.to_owned(), value.to_owned());
    }
    let table = Environment::with_prefix(PREFIX)
        .separator("__")
        .try_parsing(false)
        .source(Some(named))
        .collect()
        .map_err(|error| Problem::Environment(error.to_string()))?;
    let with_source = |(path, value): (String, Value)| {
        let variable = format!("{PREFIX}__{}", path.replace('.', "__").to_uppercase());
        (path, (value, Source::Environment(variable)))
    };
    Ok(table.into_iter().map(with_source).collect())
}

/// Nested tables to dotted paths. An empty table stays, so that a misspelt section is noticed.
fn flatten(
    prefix: &str,
    table: HashMap<String, Value>,
    source: &Source,
    into: &mut Raw,
) -> Result<(), String> {
    for (name, value) in table {
        let path = if prefix.is_empty() { name } else { format!("{prefix}.{name}") };
        match value.kind {
            ValueKind::Table(inner) if !inner.is_empty() => flatten(&path, inner, source, into)?,
            // TOML treats a quoted dotted key and the same key in its section as different keys. Either value could win here.
            _ if into.get(&path).is_some_and(|(other, _)| other.kind != value.kind) => {
                return Err(format!("`{path}` is set twice, once with its dots in quotes"));
            }
            _ => drop(into.insert(path, (value, source.clone()))),
        }
    }
    Ok(())
}

fn check_all(raw: &Raw, problems: &mut Vec<Problem>) -> BTreeMap<&'static str, (Checked, Source)> {
    let mut values = BTreeMap::new();
    for (path, (value, source)) in raw {
        let Some(key) = catalogue::find(path) else {
            if path == "allow.everyone.if.no.acl.found" {
                problems.push(Problem::AllowEveryone(source.clone()));
            } else if !is_empty_section(path, value) {
                problems.push(Problem::UnknownKey {
                    key: path.chars().take(120).collect(),
                    origin: source.clone(),
                    nearest: nearest(path),
                });
            }
            continue;
        };
        match check::value(key, value) {
            Ok(checked) => {
                values.insert(key.path, (checked, source.clone()));
            }
            Err(allowed) => problems.push(Problem::BadValue {
                key: key.path,
                value: check::shown(key, value),
                origin: source.clone(),
                allowed,
            }),
        }
    }
    values
}

fn is_empty_section(path: &str, value: &Value) -> bool {
    matches!(&value.kind, ValueKind::Table(inner) if inner.is_empty())
        && KEYS
            .iter()
            .any(|key| key.path.strip_prefix(path).is_some_and(|rest| rest.starts_with('.')))
}

fn fill_defaults(
    service: Service,
    values: &mut BTreeMap<&'static str, (Checked, Source)>,
    raw: &Raw,
    flags: &BTreeMap<&'static str, &'static str>,
    problems: &mut Vec<Problem>,
) {
    for key in KEYS.iter().filter(|key| !raw.contains_key(key.path)) {
        let checked = match key.default {
            Default::Required if !key.is_read_by(service) => nothing(key),
            Default::Required => {
                let (variable, flag) = (key.variable(), flags.get(key.path).copied());
                problems.push(Problem::Missing { key: key.path, variable, flag });
                continue;
            }
            Default::Integer(number) | Default::Memory { bytes: number, .. } => {
                Checked::Integer(number)
            }
            Default::Boolean(yes) => Checked::Boolean(yes),
            Default::Text(text) => Checked::Text(text.to_owned()),
            Default::Processors => Checked::Integer(processors(key)),
            Default::SameAs(other) => match values.get(other) {
                Some((value, _)) => value.clone(),
                // Only when that value is wrong, which is reported already.
                None => continue,
            },
            Default::HostOf(listener) => match listening_on(values, listener) {
                Some(address) => Checked::Text(advertised::host(address, service)),
                // Only when the address is wrong, which is reported already.
                None => continue,
            },
        };
        values.insert(key.path, (checked, Source::Default));
    }
}

/// Lowers the defaults that follow the memory, but not below what other keys need: settings that are valid with much memory are valid with
/// little.
fn fit_defaults(
    values: &mut BTreeMap<&'static str, (Checked, Source)>,
    service: Service,
    memory_bytes: u64,
) {
    // In the catalogue's order, a smaller key of these is lowered before the larger one that it bounds.
    for key in KEYS {
        let (Default::Memory { divisor, .. }, Kind::Integer { min, .. }) = (key.default, key.kind)
        else {
            continue;
        };
        let bounds = RELATIONS.iter().filter(|relation| relation.large == key.path);
        let needs = bounds.filter_map(|relation| match values.get(relation.small) {
            Some((Checked::Integer(small), _)) => Some(small.saturating_mul(relation.factor)),
            _ => None,
        });
        let parts = if key.path.starts_with("gateway.") { service.gateway_parts() } else { 1 };
        let share = i64::try_from(memory_bytes / parts / u64::from(divisor)).unwrap_or(i64::MAX);
        let fitted = needs.fold(share.max(min), i64::max);
        if let Some((Checked::Integer(bytes), Source::Default)) = values.get_mut(key.path) {
            *bytes = fitted.min(*bytes);
        }
    }
}

/// The placeholder value of a key that only other services require.
fn nothing(key: &Key) -> Checked {
    match key.kind {
        Kind::Integer { .. } => Checked::Integer(0),
        _ => Checked::Text(String::new()),
    }
}

/// A listener's address; its key stands before the advertised host's, so its default is filled in already.
fn listening_on(
    values: &BTreeMap<&'static str, (Checked, Source)>,
    listener: &str,
) -> Option<std::net::SocketAddr> {
    match values.get(listener) {
        Some((Checked::Text(text), _)) => text.parse().ok(),
        _ => None,
    }
}

fn processors(key: &Key) -> i64 {
    let count = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let count = i64::try_from(count).unwrap_or(i64::MAX);
    match key.kind {
        Kind::Integer { min, max } => count.clamp(min, max),
        _ => count,
    }
}

fn check_relations(
    values: &BTreeMap<&'static str, (Checked, Source)>,
    problems: &mut Vec<Problem>,
) {
    for relation in RELATIONS {
        let Relation { small, factor, large } = relation;
        let (Some((Checked::Integer(a), origin)), Some((Checked::Integer(b), _))) =
            (values.get(*small), values.get(*large))
        else {
            continue;
        };
        if a.saturating_mul(*factor) > *b {
            problems.push(Problem::BadValue {
                key: small,
                value: a.to_string(),
                origin: origin.clone(),
                allowed: format!("{relation} ({b})"),
            });
        }
    }
}

fn typed(
    values: &BTreeMap<&'static str, (Checked, Source)>,
) -> Result<Settings, config::ConfigError> {
    let mut builder = Config::builder();
    for (path, (value, _)) in values {
        builder = builder.set_override(*path, ValueKind::from(value.clone()))?;
    }
    builder.build()?.try_deserialize()
}
