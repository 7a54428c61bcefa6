//! Generates the tables of docs/reference/configs.md from the catalogue. Run with `UPDATE_DOCS=1` to rewrite the page.

use std::path::Path;

use crate::config::definition::Allowed;
use crate::config::{
    Definition, Kind, Scope, broker_config, broker_configs, group_configs, topic_configs,
};

const INT_MAX: i64 = i32::MAX as i64;

/// The units of `thalweg config set`, largest first.
const TIMES: &[(i64, &str)] = &[(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1_000, "s")];
const SIZES: &[(i64, &str)] = &[(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];

#[test]
fn the_reference_in_the_documentation_is_the_catalogue() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference/configs.md");
    let mut page = std::fs::read_to_string(&path).unwrap();
    let dynamic = || broker_configs().iter().filter(|config| config.scope != Scope::ReadOnly);
    let is_topic_default = |config: &Definition| {
        topic_configs().iter().any(|topic| broker_default(topic) == Some(config.name))
    };
    let all = topic_configs().iter().chain(group_configs()).chain(dynamic());
    let mut ignored: Vec<_> = all.filter(|it| !has_effect(it)).map(|it| it.name).collect();
    ignored.sort_unstable();
    ignored.dedup();

    for (part, text) in [
        ("topic", table(topic_configs().iter(), broker_default)),
        ("group", table(group_configs().iter(), |_| None)),
        ("broker", table(dynamic().filter(|config| !is_topic_default(config)), |_| None)),
        ("ignored", quoted(&ignored) + "\n"),
    ] {
        let begin = format!("<!-- {part} -->\n");
        let start = page.find(&begin).unwrap() + begin.len();
        let end = start + page[start..].find("<!-- end -->").unwrap();
        page.replace_range(start..end, &format!("\n{text}\n"));
    }

    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&path, &page).unwrap();
    }
    assert!(
        std::fs::read_to_string(&path).unwrap() == page,
        "docs/reference/configs.md is behind the catalogue: run the tests of thalweg-metadata-core with UPDATE_DOCS=1"
    );
}

fn has_effect(config: &Definition) -> bool {
    !config.doc.starts_with("No effect") && !config.doc.starts_with("Accepted because")
}

fn broker_default(config: &Definition) -> Option<&'static str> {
    Some(config.synonyms.first()?.name)
}

fn table<'a>(
    configs: impl Iterator<Item = &'a Definition>,
    second_name: fn(&Definition) -> Option<&'static str>,
) -> String {
    let rows = configs.filter(|config| has_effect(config)).map(|config| {
        let second = second_name(config).map(|name| format!(" (`{name}`)")).unwrap_or_default();
        let (name, default, allowed) = (config.name, default(config), allowed(config));
        let scope = if config.scope == Scope::AllBrokers { " Cluster-wide." } else { "" };
        format!("| `{name}`{second} | {default} | {allowed} | {}{scope} |\n", config.doc)
    });
    "| config | default | allowed | meaning |\n|---|---|---|---|\n".to_owned()
        + &rows.collect::<String>()
}

fn default(config: &Definition) -> String {
    let text = config.default.or_else(|| broker_config(broker_default(config)?)?.default);
    match text.unwrap_or_default() {
        "" => "none".to_owned(),
        text if text.parse().is_ok_and(|it: f64| it >= i64::MAX as f64) => "unlimited".to_owned(),
        text => text.parse().map_or_else(|_| format!("`{text}`"), |it| amount(config, it)),
    }
}

/// Empty where the page's introduction or the config's description says it.
fn allowed(config: &Definition) -> String {
    let amount = |number| amount(config, number);
    match config.allowed {
        Allowed::Any if config.kind == Kind::List => "list".to_owned(),
        Allowed::Any | Allowed::Range(0, INT_MAX | i64::MAX) => String::new(),
        Allowed::Range(min, INT_MAX | i64::MAX) => format!("from {}", amount(min)),
        Allowed::Range(min, max) => format!("{} to {}", amount(min), amount(max)),
        Allowed::RangeOr(min, max, other) => format!("{other}, {min} to {max}"),
        Allowed::Fraction(min, max) => format!("{min} to {max}"),
        Allowed::OneOf(choices) => quoted(choices),
        Allowed::Only(only, _) => quoted(&[only]),
        Allowed::Among(choices) => format!("list of {}", quoted(choices)),
        Allowed::Such(_, words) => words.to_owned(),
    }
}

fn amount(config: &Definition, number: i64) -> String {
    let units = match config.name.rsplit('.').next() {
        Some("ms") => TIMES,
        Some("bytes") => SIZES,
        _ => &[],
    };
    let unit = units.iter().find(|(size, _)| number > 0 && number % size == 0);
    unit.map_or_else(|| number.to_string(), |(size, unit)| format!("{}{unit}", number / size))
}

fn quoted(words: &[&str]) -> String {
    format!("`{}`", words.join("`, `"))
}
