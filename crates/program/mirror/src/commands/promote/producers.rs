//! Who has written to the source lately, and what shows that they have gone (N7).

use std::cmp::Reverse;
use std::collections::BTreeMap;

use futures_util::{StreamExt as _, stream};
use thalweg_metadata_core::MirrorState;
use thalweg_mirror_core::Obstacle;
use thalweg_mirror_core::silence::{Proof, Standstill, Writes};
use thalweg_mirror_core::survey::Topic;
use thalweg_notation::amounts::age;
use thalweg_types::{Offset, ProducerId, Timestamp, TopicName};

use crate::commands::{Run, refuse_all};
use crate::logs::{PAGE_BYTES, READS_AT_ONCE};
use crate::{Clusters, Error, Producer};

/// How much of each partition's end is read for its gaps. Records that are too large for that are read from further on.
const SAMPLE_OFFSETS: i64 = 1_000;

const NAMED_MAX: usize = 5;

impl Clusters {
    /// Tells who wrote to each topic, and fails if its silence cannot be long enough within the command's time.
    pub(in crate::commands) async fn watch_producers(
        &self,
        topics: &[&Topic],
        have_stopped: bool,
        run: &Run<'_>,
    ) -> Result<Vec<Standstill>, Error> {
        let reverse = self.reverse_mirrors().await?;
        let proof = |topic: &Topic| match reverse.get(&topic.name) {
            Some(mirror)
                if matches!(mirror.state, MirrorState::Demoted | MirrorState::Mirroring) =>
            {
                Proof::ReadOnly
            }
            _ if have_stopped => Proof::Word,
            _ => Proof::Silence,
        };
        // Where no silence is needed, producers are waiting already, and the last batch is enough to show.
        let samples = topics.iter().map(|it| {
            self.sample(it, if proof(it) == Proof::Silence { SAMPLE_OFFSETS } else { 1 })
        });
        let samples: Vec<_> = stream::iter(samples).buffered(READS_AT_ONCE).collect().await;
        let partitions = Vec::from_iter(topics.iter().flat_map(|it| it.pairs()).map(|it| it.at));
        let (known, now) = (self.source.producers(&partitions).await, self.clock.now());
        let (mut watches, mut refusals) = (Vec::new(), Vec::new());
        for (topic, writes) in
            topics.iter().zip(samples.into_iter().collect::<Result<Vec<_>, _>>()?)
        {
            let (name, proof) = (&topic.name, proof(topic));
            let watch = Standstill::new(proof, &writes, now);
            last_writers(name, &writes, &known, now)
                .iter()
                .filter(|_| proof != Proof::ReadOnly)
                .for_each(|it| (run.tell)(it));
            if proof == Proof::Silence
                && u128::from(watch.wait_ms()) > run.patience.left().as_millis()
            {
                let gap = span(writes.longest_gap_ms());
                refusals.push(Error::refusal(format!(
                    "{}, and has had gaps of up to {gap}",
                    silence(name, &watch)
                )));
            }
            watches.push(watch);
        }
        refuse_all(refusals).map_err(|it| {
            it.advising("stop the producers and add --producers-stopped, or raise --timeout")
        })?;
        Ok(watches)
    }

    async fn sample(&self, topic: &Topic, count: i64) -> Result<Writes, Error> {
        let (pairs, mut writes) = (Vec::from_iter(topic.pairs()), Writes::default());
        for (pair, bounds) in pairs.iter().zip(self.source.bounds(&pairs).await) {
            let bounds = bounds.map_err(|error| error.of(&pair.at))?;
            let (mut count, mut reached) = (count, bounds.start);
            while reached < bounds.end {
                let from = reached.max(Offset(bounds.end.0 - count));
                let batches = self.source.read(pair, from, PAGE_BYTES).await?;
                let reach = writes.take(&batches, from > reached).filter(|it| *it > from);
                reached = reach
                    .ok_or_else(|| Error::new(format!("a read of {} returned nothing", pair.at)))?;
                count = (count / 4).max(1);
            }
        }
        Ok(writes)
    }

    /// Adds their producers to the first open transactions.
    pub(in crate::commands) async fn name_open_transactions(&self, obstacles: &mut [Obstacle]) {
        for obstacle in obstacles.iter_mut().take(NAMED_MAX) {
            if let Obstacle::OpenTransaction { at, .. } = obstacle {
                let known = self.source.producers(std::slice::from_ref(at)).await;
                let open = known.iter().filter(|it| it.has_open_transaction);
                let names =
                    String::from_iter(open.map(|it| format!(", of {}", named(it.id, &known))));
                *obstacle = Obstacle::Other(format!("{obstacle}{names}"));
            }
        }
    }
}

pub(super) fn silence(topic: &TopicName, watch: &Standstill) -> Obstacle {
    let written = if watch.has_moved() { " is still written at the source, and" } else { "" };
    Obstacle::Other(format!(
        "topic {topic}{written} must have no write at the source for {}",
        span(watch.wait_ms())
    ))
}

fn last_writers(
    topic: &TopicName,
    writes: &Writes,
    known: &[Producer],
    now: Timestamp,
) -> Option<String> {
    let mut last: BTreeMap<_, _> = writes.producers().collect();
    for (id, time) in known
        .iter()
        .filter(|it| it.at.topic == *topic)
        .filter_map(|it| Some((it.id, it.last_write?)))
    {
        last.entry(id).and_modify(|it| *it = time.max(*it)).or_insert(time);
    }
    let mut last = Vec::from_iter(last);
    last.sort_by_key(|(_, time)| Reverse(*time));
    let newest = last.iter().take(NAMED_MAX).map(|(id, time)| {
        format!("{} {} ago", named(*id, known), age(Some(now.ms_since(*time).max(0))))
    });
    let more = (last.len() > NAMED_MAX).then(|| format!("{} more before", last.len() - NAMED_MAX));
    let all = Vec::from_iter(newest.chain(more)).join(", ");
    (!all.is_empty()).then(|| format!("topic {topic} was last written at the source by {all}"))
}

fn named(id: ProducerId, known: &[Producer]) -> String {
    match known.iter().find(|it| it.id == id).and_then(|it| it.transactional_id.as_ref()) {
        _ if id == ProducerId::NONE => "a producer without an id".to_owned(),
        Some(name) => format!("producer {id} ({name})"),
        None => format!("producer {id}"),
    }
}

fn span(ms: u64) -> String {
    age(Some(ms.try_into().unwrap_or(i64::MAX)))
}
