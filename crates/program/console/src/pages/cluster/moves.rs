//! The partitions that are moving between brokers, and those that wait.

use maud::{Html, html};
use thalweg_doctor::Watched;
use thalweg_notation::{amounts, balance};
use thalweg_proto::admin::v1 as proto;

use crate::html::text;
use crate::html::widgets::Column::{Number, Text};
use crate::html::widgets::{self, PAGE_ROWS, Tone, badge};
use crate::survey::Snapshot;

/// Empty while no move runs, waits or is held up.
pub(super) fn section(snapshot: &Snapshot) -> Html {
    let facts = &snapshot.facts;
    let without_controller = proto::DescribeBalanceResponse {
        moves: facts.moves.iter().map(|watched| sampled(snapshot, watched)).collect(),
        ..Default::default()
    };
    let known = facts.known_balance().unwrap_or(&without_controller);
    let (all, progress) = (&known.moves, balance::progress(known));
    let columns = [
        Text("Partition"),
        Text("Reason"),
        Text("From brokers"),
        Text("To brokers"),
        Text("Copied"),
        Number("Time left"),
    ];
    let rows = all.iter().take(PAGE_ROWS).map(|one| row(one, &facts.moves));
    html! {
        @if progress.is_some() || !known.obstacles.is_empty() {
            section #moves {
                h2 { "Moves" }
                @if let Some(progress) = &progress { p { (text::sentence(progress)) } }
                @for obstacle in known.obstacles.iter().take(PAGE_ROWS) {
                    p { (badge(Tone::Warning, &obstacle.kind)) " " (text::sentence(&obstacle.message)) }
                }
                @if !all.is_empty() { (widgets::table("Moves", columns, rows)) }
                @if all.len() > PAGE_ROWS { p.quiet { "And " (text::counted(all.len() - PAGE_ROWS, "more move")) "." } }
            }
        }
    }
}

/// A move as the gateway and the brokers know it.
fn sampled(snapshot: &Snapshot, watched: &Watched) -> proto::MoveProgress {
    let proto::OngoingReassignment { partition, adding, removing, .. } = watched.second.clone();
    let size = partition
        .as_ref()
        .and_then(|name| snapshot.traffic.partition(&name.topic, name.partition)?.size_bytes);
    let (copied_bytes, size) = watched.second_bytes.zip(size).unwrap_or_default();
    let total_bytes = size * adding.len() as u64;
    proto::MoveProgress {
        partition,
        adding,
        removing,
        copied_bytes,
        total_bytes,
        ..Default::default()
    }
}

fn row(one: &proto::MoveProgress, watched: &[Watched]) -> [Html; 6] {
    let proto::TopicPartition { topic, partition } = one.partition.clone().unwrap_or_default();
    let brokers = |ids: &[i32]| widgets::names(ids.iter().map(|id| widgets::broker_link(*id)));
    let stands_still = |it: &Watched| it.second.partition == one.partition && it.stands_still();
    [
        html! { (widgets::topic_link(&topic)) " / " (partition) },
        text::known(Some(&one.reason).filter(|reason| !reason.is_empty())),
        brokers(&one.removing),
        brokers(&one.adding),
        match one.total_bytes {
            0 => text::known(None::<String>),
            total => html! {
                progress max=(total) value=(one.copied_bytes) aria-label="Copied" {}
                " " (amounts::bytes(one.copied_bytes)) " of " (amounts::bytes(total))
            },
        },
        match one.seconds_left {
            None if watched.iter().any(stands_still) => badge(Tone::Warning, "no progress"),
            seconds => text::known(seconds.map(balance::time_left)),
        },
    ]
}
