//! The partitions that are moving between brokers.

use maud::{Markup, html};
use thalweg_doctor::Watched;
use thalweg_notation::amounts;
use thalweg_proto::admin::v1 as proto;

use crate::html::text;
use crate::html::widgets::Column::{Number, Text};
use crate::html::widgets::{self, PAGE_ROWS, Tone, badge};
use crate::survey::Snapshot;

pub(super) fn table(snapshot: &Snapshot) -> Markup {
    let all = &snapshot.facts.moves;
    let row = |watched: &Watched| {
        let ongoing = &watched.second;
        let proto::TopicPartition { topic, partition } =
            ongoing.partition.clone().unwrap_or_default();
        let size = snapshot.traffic.partition(&topic, partition).and_then(|it| it.size_bytes);
        let needed = size.map(|size| size * ongoing.adding.len() as u64);
        let rate = watched.first_bytes.zip(watched.second_bytes).map(|(first, second)| {
            second.saturating_sub(first) as f64 / snapshot.facts.watched_for.as_secs_f64()
        });
        let copied = watched.second_bytes.zip(needed);
        let brokers = |ids: &[i32]| widgets::names(ids.iter().map(|id| widgets::broker_link(*id)));
        [
            html! { (widgets::topic_link(&topic)) " / " (partition) },
            brokers(&ongoing.removing),
            brokers(&ongoing.adding),
            copied.map_or_else(
                || text::known(None::<String>),
                |(copied, needed)| {
                    html! {
                        progress max=(needed) value=(copied) aria-label="Copied" {}
                        " " (amounts::bytes(copied)) " of " (amounts::bytes(needed))
                    }
                },
            ),
            match copied.zip(rate) {
                Some((_, 0.0)) => badge(Tone::Warning, "no progress"),
                known => text::age(known.map(|((copied, needed), rate)| {
                    (needed.saturating_sub(copied) as f64 / rate * 1e3) as i64
                })),
            },
        ]
    };
    let columns = [
        Text("Partition"),
        Text("From brokers"),
        Text("To brokers"),
        Text("Copied"),
        Number("Time left"),
    ];
    html! {
        (widgets::table("Moves", columns, all.iter().take(PAGE_ROWS).map(row)))
        @if all.len() > PAGE_ROWS { p.quiet { "And " (text::counted(all.len() - PAGE_ROWS, "more move")) "." } }
    }
}
