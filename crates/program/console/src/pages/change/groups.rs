//! Deletes a group, or some of its offsets.

use std::collections::BTreeSet;

use maud::{Html, html};
use thalweg_proto::admin::v1 as proto;
use thalweg_types::access::Operation;

use super::{Confirmation, Field, Next, Plan, filled};
use crate::command::Command;
use crate::html::text;
use crate::pages::group;
use crate::pages::preview::Basis;
use crate::problem::Problem;
use crate::route::Route;
use crate::visit::Visit;

pub(super) const GROUP: &[Field] = &[Field::Given("group")];
pub(super) const OFFSETS: &[Field] = &[
    Field::Given("group"),
    Field::Typed("topic", "Topic", "orders"),
    Field::Typed("partition", "Partition", "all"),
];

pub(super) async fn delete(visit: &Visit) -> Result<Plan<'_>, Problem> {
    let id = visit.required("group")?;
    let lost = committed(visit, id).await?;
    Ok(Plan {
        effect: html! { (loss(id, lost.len())) p { "The group must have no members." } },
        basis: basis(&lost),
        confirmation: Confirmation::Name(id.to_owned()),
        command: Command::new("group delete").operand(id),
        done: "The group is deleted.".to_owned(),
        next: Next::Away(Route::Groups.address()),
        apply: Box::pin(async move {
            let request = proto::DeleteGroupsRequest { group_ids: vec![id.to_owned()] };
            let deleted = visit.gateway.admin().delete_groups(request).await;
            let deleted = deleted.map_err(Problem::of_change)?.into_inner().groups;
            Problem::check_change(Problem::first(deleted)?.error)
        }),
    })
}

pub(super) async fn delete_offsets(visit: &Visit) -> Result<Plan<'_>, Problem> {
    let (id, topic) = (visit.required("group")?, filled(visit, "topic")?);
    let partition = visit.number::<i32>("partition")?;
    let mut lost = committed(visit, id).await?;
    let had = lost.len();
    lost.retain(|it| it.topic == topic && partition.is_none_or(|wanted| wanted == it.partition));
    if lost.is_empty() {
        return Err(Problem::input("the group has no committed offset there"));
    }
    Ok(Plan {
        effect: html! { (loss(id, lost.len())) p { "No member may be subscribed to " (text::name(topic)) "." } },
        basis: basis(&lost),
        confirmation: Confirmation::Name(id.to_owned()),
        command: Command::new("group delete-offsets")
            .operand(id)
            .option("--topic", topic)
            .options("--partition", partition),
        done: "The offsets are deleted.".to_owned(),
        next: match lost.len() < had {
            true => Next::Back(Route::Group.of_group(id)),
            false => Next::Away(Route::Groups.address()),
        },
        apply: Box::pin(async move {
            let request = proto::DeleteGroupOffsetsRequest {
                group_id: id.to_owned(),
                topic: topic.to_owned(),
                partitions: partition.into_iter().collect(),
            };
            let deleted = visit.gateway.admin().delete_group_offsets(request).await;
            let partitions = deleted.map_err(Problem::of_change)?.into_inner().partitions;
            Problem::check_partitions(partitions.into_iter().map(|it| (it.partition, it.error)))
        }),
    })
}

async fn committed(visit: &Visit, id: &str) -> Result<Vec<proto::PartitionLag>, Problem> {
    visit.check(Operation::Delete.on_group(id))?;
    let mut partitions = group::lag(visit, id).await?.partitions;
    partitions.retain(|partition| partition.committed_offset.is_some());
    Ok(partitions)
}

fn basis(lost: &[proto::PartitionLag]) -> Basis {
    Basis::of(&lost.iter().map(|it| (&it.topic, it.partition)).collect::<BTreeSet<_>>())
}

fn loss(group: &str, partition_count: usize) -> Html {
    html! { p {
        "The group " strong { (text::name(group)) } " loses its committed offsets in " (text::counted(partition_count, "partition"))
        ". Its consumers then start where " code { "auto.offset.reset" } " says, and so skip records or read them again."
    } }
}
