//! Creates, grows, configures, empties, deletes and restores a topic.

use std::num::NonZeroU32;
use std::ops::Range;

use futures_util::{StreamExt as _, stream};
use maud::{Html, html};
use thalweg_doctor::growth;
use thalweg_doctor::readers::NAMED_GROUPS_MAX;
use thalweg_notation::{amounts, units};
use thalweg_proto::admin::v1 as proto;
use thalweg_proto::admin::v1::delete_records_request::Records;
use thalweg_proto::common::v1::ErrorDetail;
use thalweg_proto::common::v1::IsolationLevel::ReadUncommitted;
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;
use thalweg_types::access::Operation;

use super::{Confirmation, Field, Next, Plan, filled};
use crate::command::Command;
use crate::html::{findings, text};
use crate::pages::configs::{self, Owner};
use crate::pages::preview::{self, Basis};
use crate::pages::topic;
use crate::problem::Problem;
use crate::reading;
use crate::route::Route;
use crate::visit::Visit;

/// A topic is emptied with one call for each partition.
const DELETIONS_IN_FLIGHT_MAX: usize = 16;

pub(super) const TOPIC: &[Field] = &[Field::Given("topic")];
pub(super) const GROW: &[Field] =
    &[Field::Given("topic"), Field::Typed("partitions", "Partitions in all", "12")];
pub(super) const CONFIG: &[Field] =
    &[Field::Given("topic"), Field::Given("config"), Field::Given("value"), Field::Given("unset")];
pub(super) const RESTORE: &[Field] =
    &[Field::Given("topic"), Field::Given("id"), Field::Typed("name", "Under the name", "")];
pub(super) const CREATE: &[Field] = &[
    Field::Typed("name", "Name", "orders"),
    Field::Typed("partitions", "Partitions", "the default"),
    Field::Typed("replicas", "Replicas", "the default"),
    Field::Typed(
        "configs",
        "Configs, separated by spaces",
        "retention.ms=7d cleanup.policy=compact",
    ),
];

pub(super) async fn create(visit: &Visit) -> Result<Plan<'_>, Problem> {
    let name = filled(visit, "name")?;
    let (partitions, replicas) =
        (visit.number::<NonZeroU32>("partitions")?, visit.number::<NonZeroU32>("replicas")?);
    let configs = visit.text("configs").split_whitespace();
    let topic = proto::NewTopic {
        name: name.to_owned(),
        partition_count: partitions.map_or(0, NonZeroU32::get),
        replication_factor: replicas.map_or(0, NonZeroU32::get),
        assignments: Vec::new(),
        configs: configs.clone().map(config).collect::<Result<_, _>>()?,
    };
    let call = move |validate_only| {
        let request = proto::CreateTopicsRequest { topics: vec![topic.clone()], validate_only };
        async move { visit.gateway.admin().create_topics(request).await }
    };
    let valid = Problem::first(call(true).await?.into_inner().topics)?;
    Problem::check(valid.error)?;
    let (partition_count, replica_count) = (valid.partition_count, valid.replication_factor);
    Ok(Plan {
        effect: html! { p {
            "The topic " strong { (text::name(name)) } " gets " (text::counted(partition_count, "partition"))
            ", each with " (text::counted(replica_count, "replica")) "."
        } },
        basis: Basis::of(&(partition_count, replica_count)),
        confirmation: Confirmation::Button,
        command: Command::new("topic create")
            .operand(name)
            .options("--partitions", partitions)
            .options("--replication-factor", replicas)
            .options("--config", configs),
        done: format!("The topic {name} is created."),
        next: Next::Back(Route::Topic.of_topic(name)),
        apply: Box::pin(async move {
            let created = call(false).await.map_err(Problem::of_change)?;
            Problem::check_change(Problem::first(created.into_inner().topics)?.error)
        }),
    })
}

pub(super) async fn add_partitions(visit: &Visit) -> Result<Plan<'_>, Problem> {
    let (name, had) = (visit.required("topic")?, topic::describe(visit).await?.partitions.len());
    filled(visit, "partitions")?;
    let partition_count = visit.number("partitions")?.unwrap_or_default();
    let call = move |validate_only, accept_data_loss| async move {
        let (topic, assignments) = (name.to_owned(), Vec::new());
        let topics = vec![proto::NewPartitions { topic, partition_count, assignments }];
        let request = proto::CreatePartitionsRequest { topics, validate_only, accept_data_loss };
        visit.gateway.admin().create_partitions(request).await
    };
    Problem::check(Problem::first(call(true, true).await?.into_inner().topics)?.error)?;
    let refusal = Problem::first(call(true, false).await?.into_inner().topics)?.error;
    let is_compacted =
        refusal.clone().is_some_and(|it| Error::from_detail(it).code == ErrorCode::PolicyViolation);
    Problem::check(refusal.filter(|_| !is_compacted))?;
    let command =
        Command::new("topic add-partitions").operand(name).option("--partitions", partition_count);
    let risks = growth::Risks::of(&mut visit.gateway.admin(), name).await;
    Ok(Plan {
        effect: html! {
            p { strong { (text::name(name)) } " grows from " (had) " to " (text::counted(partition_count, "partition")) ". They cannot be removed again." }
            p { (growth::KEYS_MOVE) }
            @if is_compacted { p { (growth::VALUES_STAY) } }
            @for warning in risks.warnings(without_backticks) { p { (findings::with_commands(&warning)) } }
        },
        basis: Basis::of(&(visit.topic_id(name), had)),
        confirmation: if is_compacted {
            Confirmation::Name(name.to_owned())
        } else {
            Confirmation::Button
        },
        command: if is_compacted { command.flag("--accept-data-loss") } else { command },
        done: format!("The topic {name} has {partition_count} partitions now."),
        next: Next::Back(Route::Topic.of_topic(name)),
        apply: Box::pin(async move {
            let grown = call(false, is_compacted).await.map_err(Problem::of_change)?;
            Problem::check_change(Problem::first(grown.into_inner().topics)?.error)
        }),
    })
}

/// A group's name that cannot begin a command in a warning.
fn without_backticks(group: &str) -> String {
    text::shortened(group).replace('`', "\\x60")
}

/// The config's own form leads here if the change would remove records.
pub(super) async fn change_config(visit: &Visit) -> Result<Plan<'_>, Problem> {
    let (topic, name) = (visit.required("topic")?, visit.required("config")?);
    let (owner, value) = (Owner::Topic(topic), configs::new_value(visit, name)?);
    let request = configs::request(owner, name, value.clone());
    let trial = proto::AlterConfigsRequest { validate_only: true, ..request.clone() };
    let loss = configs::alter(visit, trial).await?;
    let command = match &value {
        Some(value) => {
            Command::new("config set topic").operand(topic).operand(format!("{name}={value}"))
        }
        None => Command::new("config unset topic").operand(topic).operand(name),
    };
    Ok(Plan {
        effect: html! {
            p {
                "The config " code { (name) } " of " strong { (text::name(topic)) } " becomes "
                @if value.is_some() { (configs::value(name, value.as_deref())) } @else { "its default" } "."
            }
            @if let Some(loss) = loss {
                p { "That removes " (amounts::data_loss(loss.record_count, loss.uncounted_partition_count)) ". This cannot be undone." }
            }
        },
        basis: Basis::of(&visit.topic_id(topic)),
        confirmation: loss.map_or(Confirmation::Button, |_| Confirmation::Name(topic.to_owned())),
        command: if loss.is_some() { command.flag("--accept-data-loss") } else { command },
        done: format!("The config {name} is changed."),
        next: Next::Back(Route::Configs.of_topic(topic)),
        apply: Box::pin(async move {
            let request =
                proto::AlterConfigsRequest { accept_data_loss: loss.is_some(), ..request };
            let unconfirmed =
                || Problem::input("nothing was changed, because the change now removes records");
            configs::alter(visit, request).await?.map_or(Ok(()), |_| Err(unconfirmed()))
        }),
    })
}

pub(super) async fn empty(visit: &Visit) -> Result<Plan<'_>, Problem> {
    let (name, logs) = (visit.required("topic")?, logs(visit).await?);
    let ends: Vec<_> = logs.iter().map(|log| log.as_ref().map(|log| log.end)).collect();
    let shown = preview::offsets(visit, logs.len());
    let has_grown = shown.as_ref().is_ok_and(|shown| {
        shown.iter().zip(&ends).any(|(shown, end)| shown.is_some() && shown < end)
    });
    let loss = loss(visit, name, &logs).await;
    Ok(Plan {
        effect: html! {
            (loss) (preview::with_offsets(ends.into_iter()))
            p { "This cannot be undone. The topic keeps its configs, and new records continue from its current offsets." }
        },
        basis: Basis::of(&(visit.topic_id(name), Vec::from_iter(logs.iter().map(Option::is_some)))),
        confirmation: Confirmation::Name(name.to_owned()),
        command: Command::new("topic delete-records").operand(name).flag("--all"),
        done: match has_grown {
            true => format!(
                "The topic {name} is emptied, but for the records written since the preview."
            ),
            false => format!("The topic {name} is emptied."),
        },
        next: Next::Back(Route::Topic.of_topic(name)),
        apply: Box::pin(async move {
            let mut deletions = Vec::new();
            for (partition, (log, end)) in (0..).zip(logs.into_iter().zip(shown?)) {
                if log.zip(end).is_none_or(|(log, end)| log.start < end) {
                    deletions.push(delete_before(visit, name, partition, end));
                }
            }
            let results: Vec<_> =
                stream::iter(deletions).buffered(DELETIONS_IN_FLIGHT_MAX).collect().await;
            Problem::check_partitions(results.into_iter())
        }),
    })
}

/// Without an `end`, the preview could not count the partition's records, and all of them go.
async fn delete_before(
    visit: &Visit,
    topic: &str,
    partition: i32,
    end: Option<i64>,
) -> (i32, Option<ErrorDetail>) {
    let request = proto::DeleteRecordsRequest {
        topic: topic.to_owned(),
        partition: Some(partition),
        records: Some(end.map_or(Records::All(true), Records::BeforeOffset)),
    };
    let error = match visit.gateway.admin().delete_records(request).await {
        Ok(deleted) => deleted.into_inner().partitions.pop().and_then(|it| it.error),
        Err(status) => Some(Error::from(status).to_detail()),
    };
    (partition, error)
}

pub(super) async fn delete(visit: &Visit) -> Result<Plan<'_>, Problem> {
    let (name, logs) = (visit.required("topic")?, logs(visit).await?);
    let loss = loss(visit, name, &logs).await;
    Ok(Plan {
        effect: html! {
            (loss)
            p { "The topic's configs, the offsets of its groups and any records that arrive until you confirm are deleted too." }
            p { "Until the brokers erase it, you can restore all of it from the " a href=(Route::DeletedTopics.path()) { "deleted topics" } "." }
        },
        basis: Basis::of(&visit.topic_id(name)),
        confirmation: Confirmation::Name(name.to_owned()),
        command: Command::new("topic delete").operand(name),
        done: format!("The topic {name} is deleted."),
        next: Next::Away(Route::Topics.address()),
        apply: Box::pin(async move {
            let (names, topic_ids) = (vec![name.to_owned()], Vec::new());
            let request = proto::DeleteTopicsRequest { names, topic_ids, now: false };
            let deleted = visit.gateway.admin().delete_topics(request).await;
            let deleted = deleted.map_err(Problem::of_change)?.into_inner().topics;
            Problem::check_change(Problem::first(deleted)?.error)
        }),
    })
}

pub(super) fn restore(visit: &Visit) -> Result<Plan<'_>, Problem> {
    let (old, id, name) = (visit.required("topic")?, visit.required("id")?, filled(visit, "name")?);
    Ok(Plan {
        effect: html! { p {
            "The records and configs of " strong { (text::name(old)) } ", and the offsets of its groups, return as "
            strong { (text::name(name)) } "."
        } },
        basis: Basis::none(),
        confirmation: Confirmation::Button,
        command: Command::new("topic restore")
            .operand(old)
            .option("--id", id)
            .options("--as", Some(name).filter(|name| *name != old)),
        done: format!("The topic {name} is restored."),
        next: Next::Back(Route::Topic.of_topic(name)),
        apply: Box::pin(async move {
            let [name, topic_id, new_name] = [old, id, name].map(str::to_owned);
            let request = proto::RestoreTopicRequest { name, topic_id, new_name };
            visit.gateway.admin().restore_topic(request).await.map(drop).map_err(Problem::of_change)
        }),
    })
}

/// The offsets of each partition. A topic without leaders can still be deleted, so they may be unknown.
async fn logs(visit: &Visit) -> Result<Vec<Option<Range<i64>>>, Problem> {
    let topic = topic::describe(visit).await?;
    visit.check(Operation::Delete.on_topic(&topic.name))?;
    if topic.internal {
        return Err(Problem::input(
            "the cluster keeps its own state in this topic, so the console does not change it",
        ));
    }
    let indexes = topic.partitions.iter().map(|partition| partition.partition);
    let bounds = reading::bounds(&visit.gateway, &topic.name, indexes, ReadUncommitted).await;
    Ok(match bounds {
        Ok(all) => all.into_iter().map(Result::ok).collect(),
        Err(_) => vec![None; topic.partitions.len()],
    })
}

async fn loss(visit: &Visit, name: &str, logs: &[Option<Range<i64>>]) -> Html {
    let count: Option<i64> = logs.iter().map(|log| log.as_ref().map(|it| it.end - it.start)).sum();
    let report = visit.shared.survey.report(visit.now_ms()).await;
    let readers = topic::readers(visit, report.snapshot.as_deref(), name);
    let behind: Vec<_> = readers.iter().filter(|(_, lag)| *lag > 0).collect();
    html! {
        p {
            "Every record of " strong { (text::name(name)) } " is deleted"
            @if let Some(count) = count { ": up to " (text::counted(count, "record")) } "."
        }
        @for (group, lag) in behind.iter().take(NAMED_GROUPS_MAX) {
            p { "The group " (text::name(group)) " has not read " (text::number(*lag)) " of them." }
        }
        @if behind.len() > NAMED_GROUPS_MAX {
            p { "Unread records also go for " (text::counted(behind.len() - NAMED_GROUPS_MAX, "more group")) "." }
        }
    }
}

fn config(text: &str) -> Result<(String, String), Problem> {
    let invalid =
        || Problem::input(format!("{text:.100?} is not NAME=VALUE, such as retention.ms=1d"));
    let (name, value) = text.split_once('=').ok_or_else(invalid)?;
    Ok((name.to_owned(), units::without_unit(name, value).map_err(Problem::input)?))
}
