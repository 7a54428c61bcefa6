//! The configs of a topic, a queue or a broker, and the form that changes one.

use std::time::Duration;

use maud::{Html, html};
use thalweg_notation::{amounts, units};
use thalweg_proto::admin::v1::config_change::{Change, Unset};
use thalweg_proto::admin::v1::config_resource::Resource;
use thalweg_proto::admin::v1::{self as proto, ConfigSource};

use super::{Changed, queue, topic};
use crate::command::Command;
use crate::html::widgets::Column::Text;
use crate::html::widgets::{self, Tone, badge};
use crate::html::{Page, text};
use crate::problem::Problem;
use crate::route::{Action, Address, Route};
use crate::visit::Visit;

/// How the documentation of such a config begins.
const NO_EFFECT: &str = "No effect";

/// The gateway may wait this long for brokers to count the records that a change removes.
const COUNT_WAIT: Duration = Duration::from_secs(20);

/// Whose configs they are.
#[derive(Clone, Copy)]
pub(super) enum Owner<'a> {
    Topic(&'a str),
    Queue(&'a str),
}

pub(super) async fn list(visit: &Visit) -> Result<Page, Problem> {
    let topic = visit.required("topic")?;
    let owner = Owner::Topic(topic);
    let (idle, configs): (Vec<_>, Vec<_>) = describe(visit, owner.resource())
        .await?
        .into_iter()
        .partition(|config| !is_own(config) && config.documentation.starts_with(NO_EFFECT));
    let content = html! {
        (table("Configs", Some(owner), configs))
        details.more {
            summary { (idle.len()) " configs of Kafka's that have no effect here" }
            (table("Without effect", Some(owner), idle))
        }
    };
    Ok(topic::page(topic, Route::Configs, content))
}

/// The owner's own configs come first. Without an owner, nothing can be changed here.
pub(super) fn table(
    name: &str,
    owner: Option<Owner<'_>>,
    mut configs: Vec<proto::DescribedConfig>,
) -> Html {
    configs.sort_by_key(|config| !is_own(config));
    let row = |config: &proto::DescribedConfig| {
        [
            html! {
                @match owner {
                    Some(owner) => a href=(owner.form().with("config", &config.name)) { (text::dotted(&config.name)) },
                    None => (text::dotted(&config.name)),
                }
                p.quiet { (config.documentation) }
            },
            value(&config.name, config.value.as_deref()),
            source(config),
            value(&config.name, default(config, owner.is_none()).as_deref()),
        ]
    };
    let columns = [Text("Config"), Text("Value"), Text("Source"), Text("Default")];
    html! { div.configs { (widgets::table(name, columns, configs.iter().map(row))) } }
}

pub(super) async fn form(visit: &Visit, problem: Option<&Problem>) -> Result<Page, Problem> {
    let (owner, name) = (Owner::of(visit)?, visit.required("config")?);
    let found = describe(visit, owner.resource()).await?.into_iter().find(|it| it.name == name);
    let config = found.ok_or_else(|| Problem::not_found("there is no such config"))?;
    let current = config.value.as_deref().unwrap_or_default();
    let command = match owner {
        Owner::Topic(topic) => Command::new("config set topic").operand(topic),
        Owner::Queue(group) => Command::new("config set group").operand(group),
    };
    let content = html! {
        h2 { (name) }
        p { (config.documentation) }
        @if let Some(problem) = problem { (widgets::problem(problem)) }
        (widgets::figures([("Value", value(name, config.value.as_deref())), ("Source", source(&config)), ("Default", value(name, default(&config, false).as_deref()))]))
        form.inline method="post" action=(owner.form().route().path()) {
            (widgets::once(visit)) (widgets::hidden_all(&owner.form().with("config", name))) (widgets::way_back(visit))
            label {
                "New value" (unit_hint(name))
                input name="value" value=(if problem.is_some() { visit.text("value") } else { current }) autocomplete="off" spellcheck="false";
            }
            button { "Set" }
            @if is_own(&config) { button.plain name="unset" value="yes" { "Use the default" } }
        }
        (widgets::same_as(&command.operand(format!("{name}={current}"))))
    };
    let page = match owner {
        Owner::Topic(topic) => topic::page(topic, Route::Configs, content),
        Owner::Queue(group) => queue::page(group, content),
    };
    Ok(page.failed(problem))
}

pub(super) async fn change(visit: &Visit) -> Result<Changed, Problem> {
    let (owner, name) = (Owner::of(visit)?, visit.required("config")?);
    let result = match owner {
        Owner::Topic(topic) => Route::Configs.of_topic(topic),
        Owner::Queue(group) => Route::Queue.of_group(group),
    };
    let altered = async { alter(visit, request(owner, name, new_value(visit, name)?)).await };
    Ok(match altered.await {
        Ok(None) => Changed::back(visit, format!("The config {name} is changed."), result),
        Ok(Some(_)) => {
            Changed::Shown(Box::pin(super::change::show(visit, Action::ChangeConfig)).await)
        }
        Err(problem) => Changed::Shown(form(visit, Some(&problem)).await?),
    })
}

/// What the form asks for; `None` is the default.
pub(super) fn new_value(visit: &Visit, name: &str) -> Result<Option<String>, Problem> {
    let typed = visit.text("unset").is_empty().then(|| visit.text("value").trim());
    typed.map(|typed| units::without_unit(name, typed).map_err(Problem::input)).transpose()
}

pub(super) fn request(
    owner: Owner<'_>,
    name: &str,
    value: Option<String>,
) -> proto::AlterConfigsRequest {
    let change = value.map_or(Change::Unset(Unset {}), Change::Set);
    let changes = vec![proto::ConfigChange { name: name.to_owned(), change: Some(change) }];
    let resource = Some(proto::ConfigResource { resource: Some(owner.resource()) });
    let alterations = vec![proto::ConfigAlteration { resource, changes }];
    proto::AlterConfigsRequest { alterations, ..Default::default() }
}

/// Returns what the change would remove, if it was refused for that.
pub(super) async fn alter(
    visit: &Visit,
    request: proto::AlterConfigsRequest,
) -> Result<Option<proto::DataLoss>, Problem> {
    let altered = visit.gateway.waiting(COUNT_WAIT).admin().alter_configs(request).await;
    let altered = Problem::first(altered.map_err(Problem::of_change)?.into_inner().resources)?;
    Problem::check_change(altered.error.filter(|_| altered.data_loss.is_none()))?;
    Ok(altered.data_loss)
}

pub(super) async fn describe(
    visit: &Visit,
    resource: Resource,
) -> Result<Vec<proto::DescribedConfig>, Problem> {
    let resources = vec![proto::ConfigResource { resource: Some(resource) }];
    let described =
        visit.gateway.admin().describe_configs(proto::DescribeConfigsRequest { resources }).await?;
    let described = Problem::first(described.into_inner().resources)?;
    Problem::check(described.error)?;
    Ok(described.configs)
}

impl<'a> Owner<'a> {
    fn of(visit: &'a Visit) -> Result<Self, Problem> {
        match visit.address.route() {
            Route::QueueConfig => visit.required("group").map(Self::Queue),
            _ => visit.required("topic").map(Self::Topic),
        }
    }

    pub(super) fn resource(self) -> Resource {
        match self {
            Self::Topic(topic) => Resource::Topic(topic.to_owned()),
            Self::Queue(group) => Resource::Group(group.to_owned()),
        }
    }

    fn form(self) -> Address {
        match self {
            Self::Topic(topic) => Route::Config.of_topic(topic),
            Self::Queue(group) => Route::QueueConfig.of_group(group),
        }
    }
}

fn is_own(config: &proto::DescribedConfig) -> bool {
    matches!(config.source(), ConfigSource::Topic | ConfigSource::Group)
}

/// What applies if the owner sets nothing, in the config's own unit.
fn default(config: &proto::DescribedConfig, is_of_broker: bool) -> Option<String> {
    if !is_own(config) && !is_of_broker {
        return config.value.clone();
    }
    let next = config.values.iter().find(|value| value.source() != config.source())?;
    let unit_ms = match next.name.rsplit('.').next() {
        Some("hours") => 3_600_000,
        Some("minutes") => 60_000,
        _ => return Some(next.value.clone()),
    };
    // Any negative time means no limit.
    Some(next.value.parse::<i64>().ok()?.saturating_mul(unit_ms).max(-1).to_string())
}

fn source(config: &proto::DescribedConfig) -> Html {
    match config.source() {
        ConfigSource::Topic => badge(Tone::Good, "this topic"),
        ConfigSource::Group => badge(Tone::Good, "this queue"),
        ConfigSource::Broker => badge(Tone::Neutral, "broker"),
        ConfigSource::AllBrokers => badge(Tone::Neutral, "all brokers"),
        ConfigSource::Settings => badge(Tone::Neutral, "settings"),
        _ => html! { span.quiet { "built in" } },
    }
}

/// The value as it is set, and what it amounts to.
pub(super) fn value(name: &str, value: Option<&str>) -> Html {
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
