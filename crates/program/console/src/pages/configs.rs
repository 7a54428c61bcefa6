//! A topic's configs, and the form that changes one.

use maud::{Markup, html};
use thalweg_notation::{amounts, units};
use thalweg_proto::admin::v1::config_change::{Change, Unset};
use thalweg_proto::admin::v1::config_resource::Resource;
use thalweg_proto::admin::v1::{self as proto, ConfigSource};

use super::{Changed, topic};
use crate::command::Command;
use crate::html::widgets::Column::Text;
use crate::html::widgets::{self, Tone, badge};
use crate::html::{Page, text};
use crate::problem::Problem;
use crate::route::Route;
use crate::visit::Visit;

/// How the documentation of such a config begins.
const NO_EFFECT: &str = "No effect";

pub(super) async fn list(visit: &Visit) -> Result<Page, Problem> {
    let topic = visit.required("topic")?;
    let mut configs = describe(visit, topic).await?;
    configs.sort_by_key(|config| !is_own(config));
    let row = |config: &proto::DescribedConfig| {
        [
            html! {
                a href=(Route::Config.of_topic(topic).with("config", &config.name)) { (config.name) }
                p.quiet { (config.documentation) }
            },
            value(&config.name, config.value.as_deref()),
            source(config),
            value(&config.name, default(config).as_deref()),
        ]
    };
    let columns = [Text("Config"), Text("Value"), Text("Source"), Text("Default")];
    let (idle, configs): (Vec<_>, Vec<_>) = configs
        .iter()
        .partition(|config| !is_own(config) && config.documentation.starts_with(NO_EFFECT));
    let content = html! {
        div.configs {
            (widgets::table("Configs", columns, configs.into_iter().map(row)))
            details {
                summary { (idle.len()) " configs of Kafka's that have no effect here" }
                (widgets::table("Without effect", columns, idle.into_iter().map(row)))
            }
        }
    };
    Ok(topic::page(topic, Route::Configs, content))
}

pub(super) async fn form(visit: &Visit, problem: Option<&Problem>) -> Result<Page, Problem> {
    let (topic, name) = (visit.required("topic")?, visit.required("config")?);
    let found = describe(visit, topic).await?.into_iter().find(|config| config.name == name);
    let config = found.ok_or_else(|| Problem::not_found("topics have no such config"))?;
    let current = config.value.as_deref().unwrap_or_default();
    let is_changed = !visit.text("changed").is_empty();
    let command = if is_changed && !is_own(&config) {
        Command::new("config unset topic").operand(topic).operand(name)
    } else {
        Command::new("config set topic").operand(topic).operand(format!("{name}={current}"))
    };
    let content = html! {
        h2 { (name) }
        p { (config.documentation) }
        @if is_changed { p.done role="status" { "The change is in effect." } }
        @if let Some(problem) = problem { (widgets::problem(problem)) }
        (widgets::figures([("Value", value(name, config.value.as_deref())), ("Source", source(&config)), ("Default", value(name, default(&config).as_deref()))]))
        form.inline method="post" action=(Route::Config.path()) {
            (widgets::hidden("token", &visit.token)) (widgets::hidden("topic", topic)) (widgets::hidden("config", name))
            label {
                "New value" (unit_hint(name))
                input name="value" value=(if problem.is_some() { visit.text("value") } else { current }) autocomplete="off" spellcheck="false";
            }
            button { "Set" }
            @if is_own(&config) { button.plain name="unset" value="yes" { "Use the default" } }
        }
        (widgets::same_as(&command))
    };
    Ok(topic::page(topic, Route::Configs, content).failed(problem))
}

pub(super) async fn change(visit: &Visit) -> Result<Changed, Problem> {
    let (topic, name) = (visit.required("topic")?, visit.required("config")?);
    Ok(match alter(visit, topic, name).await {
        Ok(()) => {
            Changed::See(Route::Config.of_topic(topic).with("config", name).with("changed", "yes"))
        }
        Err(problem) => Changed::Shown(form(visit, Some(&problem)).await?),
    })
}

async fn alter(visit: &Visit, topic: &str, name: &str) -> Result<(), Problem> {
    let change = match visit.text("unset") {
        "" => Change::Set(
            units::without_unit(name, visit.text("value").trim()).map_err(Problem::input)?,
        ),
        _ => Change::Unset(Unset {}),
    };
    let changes = vec![proto::ConfigChange { name: name.to_owned(), change: Some(change) }];
    let alterations = vec![proto::ConfigAlteration { resource: Some(resource(topic)), changes }];
    let request = proto::AlterConfigsRequest { alterations, validate_only: false };
    let altered = visit.gateway.admin().alter_configs(request).await.map_err(Problem::of_change)?;
    Problem::check_change(Problem::first(altered.into_inner().resources)?.error)
}

async fn describe(visit: &Visit, topic: &str) -> Result<Vec<proto::DescribedConfig>, Problem> {
    let request = proto::DescribeConfigsRequest { resources: vec![resource(topic)] };
    let described = Problem::first(
        visit.gateway.admin().describe_configs(request).await?.into_inner().resources,
    )?;
    Problem::check(described.error)?;
    Ok(described.configs)
}

fn resource(topic: &str) -> proto::ConfigResource {
    proto::ConfigResource { resource: Some(Resource::Topic(topic.to_owned())) }
}

fn is_own(config: &proto::DescribedConfig) -> bool {
    config.source() == ConfigSource::Topic
}

/// What applies if the topic sets nothing, in the config's own unit.
fn default(config: &proto::DescribedConfig) -> Option<String> {
    if !is_own(config) {
        return config.value.clone();
    }
    let next = config.values.iter().find(|value| value.source() != ConfigSource::Topic)?;
    let unit_ms = match next.name.rsplit('.').next() {
        Some("hours") => 3_600_000,
        Some("minutes") => 60_000,
        _ => return Some(next.value.clone()),
    };
    // Any negative time means no limit.
    Some(next.value.parse::<i64>().ok()?.saturating_mul(unit_ms).max(-1).to_string())
}

fn source(config: &proto::DescribedConfig) -> Markup {
    match config.source() {
        ConfigSource::Topic => badge(Tone::Good, "this topic"),
        ConfigSource::Broker => badge(Tone::Neutral, "broker"),
        ConfigSource::AllBrokers => badge(Tone::Neutral, "all brokers"),
        ConfigSource::Settings => badge(Tone::Neutral, "settings"),
        _ => html! { span.quiet { "built in" } },
    }
}

/// The value as it is set, and what it amounts to.
fn value(name: &str, value: Option<&str>) -> Markup {
    let Some(value) = value.filter(|value| !value.is_empty()) else {
        return html! { span.quiet { "not set" } };
    };
    let amount = match (name.rsplit('.').next(), value.parse::<i64>()) {
        (Some("ms" | "bytes"), Ok(-1 | i64::MAX)) => Some("no limit".to_owned()),
        (Some("ms"), Ok(ms @ 1000..)) => Some(amounts::age(Some(ms))),
        (Some("bytes"), Ok(bytes @ 1000..)) => Some(amounts::bytes(bytes.unsigned_abs())),
        _ => None,
    };
    html! { code { (text::name(value)) } @if let Some(amount) = amount { " " span.quiet.amount { (amount) } } }
}

fn unit_hint(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("ms") => ", in milliseconds or with a unit such as 7d",
        Some("bytes") => ", in bytes or with a unit such as 1GiB",
        _ => "",
    }
}
