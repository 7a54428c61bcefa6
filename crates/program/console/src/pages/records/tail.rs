//! New records as they arrive. A busy topic is sampled: each look shows the newest few, and counts the others.

use std::ops::Range;
use std::time::Duration;

use maud::{Markup, html};
use thalweg_proto::consumer::v1::OffsetSpec;
use thalweg_types::access::Operation;

use crate::html::{Page, text, widgets};
use crate::pages::topic;
use crate::problem::Problem;
use crate::reading::{self, Excerpt, LISTED_BYTES_MAX, Reader};
use crate::route::Route;
use crate::visit::Visit;

/// Between looks. A topic of many partitions gets longer, because each look asks for the end of all.
const PAUSE: Duration = Duration::from_millis(500);
const PAUSE_PER_PARTITION: Duration = Duration::from_millis(1);

/// What one look reads at most.
const RECORDS_MAX: i64 = 20;
const PARTITIONS_MAX: usize = 8;

/// Where one open page stands.
#[derive(Default)]
pub(crate) struct Tail {
    partitions: Range<i32>,
    /// For each partition. `None` until its leader has answered.
    ends: Vec<Option<i64>>,
    /// Rotates the partitions, so that each of many busy ones is shown at times.
    looks: usize,
}

pub(in crate::pages) async fn show(visit: &Visit) -> Result<Page, Problem> {
    let topic = topic::describe(visit).await?;
    super::partitions(visit, &topic)?;
    visit.check(Operation::Read.on_topic(&topic.name))?;
    let content = html! {
        form.inline action=(Route::Tail.path()) {
            (widgets::hidden("topic", &topic.name))
            (widgets::field(visit, "partition", "Partition", "all"))
            button { "Follow" }
            button #pause .plain type="button" aria-pressed="false" { "Pause" }
        }
        noscript { p.problem { "The tail needs JavaScript. The tab Records works without it." } }
        ol #tail .records aria-label="New records, newest first" {}
    };
    Ok(topic::page(&topic.name, Route::Tail, content).live())
}

impl Tail {
    /// Before the next look.
    pub(crate) fn pause(&self) -> Duration {
        match self.looks {
            0 => Duration::ZERO,
            _ => PAUSE.max(PAUSE_PER_PARTITION * self.ends.len() as u32),
        }
    }

    /// The items for what has arrived since the last look, newest first.
    pub(crate) async fn next(&mut self, visit: &Visit) -> Result<Markup, Problem> {
        let topic = visit.required("topic")?;
        if self.looks == 0 {
            self.partitions = super::partitions(visit, &topic::describe(visit).await?)?;
            self.ends = vec![None; self.partitions.len()];
        }
        self.looks += 1;
        let mut arrived = self.arrived(visit, topic).await?;
        if self.looks == 1 {
            return Ok(
                html! { li.quiet { "Waiting for records written after " (text::time(visit.now_ms())) "." } },
            );
        }
        let mut skipped: i64 = arrived.iter().map(|(_, offsets)| offsets.end - offsets.start).sum();
        let turn = self.looks * PARTITIONS_MAX % arrived.len().max(1);
        arrived.rotate_left(turn);
        arrived.truncate(PARTITIONS_MAX);
        let share =
            if skipped <= RECORDS_MAX { RECORDS_MAX } else { RECORDS_MAX / arrived.len() as i64 };
        let (mut records, deadline) = (Vec::new(), reading::list_deadline());
        for (partition, offsets) in arrived {
            let newest = offsets.start.max(offsets.end - share)..offsets.end;
            let count = newest.end - newest.start;
            match (Reader { visit, topic, partition })
                .list(newest, count as usize, LISTED_BYTES_MAX, deadline)
                .await
            {
                Ok(read) => {
                    skipped -= if read.is_complete { count } else { read.records.len() as i64 };
                    records.extend(read.records);
                }
                Err(problem) => problem.pass_if_transient()?,
            }
        }
        records.sort_by_key(Excerpt::place);
        Ok(html! {
            @for record in records.iter().rev() { (super::item(topic, record)) }
            @if skipped > 0 { li.quiet { (text::counted(skipped, "record")) " not shown." } }
        })
    }

    /// The new offsets of each partition that has any.
    async fn arrived(
        &mut self,
        visit: &Visit,
        topic: &str,
    ) -> Result<Vec<(i32, Range<i64>)>, Problem> {
        let all = self.partitions.clone().map(|partition| (topic, partition)).collect();
        let listed = match reading::list_offsets(&visit.gateway, all, OffsetSpec::Latest, 0).await {
            Ok(listed) => listed,
            Err(problem) => return problem.pass_if_transient().map(|()| Vec::new()),
        };
        let mut arrived = Vec::new();
        for (listed, known) in listed.into_iter().zip(&mut self.ends) {
            Problem::check(listed.error).or_else(Problem::pass_if_transient)?;
            let Some(end) = listed.offset else { continue };
            if let Some(start) = known.replace(end).filter(|start| *start < end) {
                arrived.push((listed.partition, start..end));
            }
        }
        Ok(arrived)
    }
}
