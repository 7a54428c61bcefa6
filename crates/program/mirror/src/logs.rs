//! Looks at one partition's two logs: where they stand, and whether they agree.

use std::ops::Range;

use futures_util::{FutureExt as _, StreamExt as _, stream};
use thalweg_mirror_core::compare::{Comparison, Difference, TAIL_WINDOWS, common};
use thalweg_mirror_core::survey::{Pair, Survey};
use thalweg_mirror_core::{Bounds, Direction, Entry, Halt, Obstacle, entries};
use thalweg_types::Offset;

use crate::{Cluster, Clusters, Error};

/// Partitions whose logs are read at the same time.
pub(crate) const READS_AT_ONCE: usize = 16;

const TAIL_PAGE_BYTES: u32 = 256 * 1024;

/// For reading whole logs.
pub(crate) const PAGE_BYTES: u32 = 1 << 20;

/// How far back the search for a divergence first looks. Each further try goes sixteen times as far.
const FIRST_WINDOW: i64 = 4096;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Logs {
    pub(crate) ours: Bounds,
    pub(crate) theirs: Bounds,
}

/// How far two logs are the same.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Agreement {
    /// After the last record that both have, or at the first offset that both cover.
    pub(crate) end: Offset,
    /// They contradict each other somewhere from `end` on.
    pub(crate) has_diverged: bool,
}

impl Clusters {
    /// The bounds on both sides. The copy is read before its origin, so a copy that looks longer is longer.
    pub(crate) async fn logs(
        &self,
        pairs: &[Pair],
        direction: Direction,
    ) -> Vec<Result<Logs, Error>> {
        let (origin, copy) = self.sides(direction);
        let copies = copy.bounds(pairs).await;
        let both = origin.bounds(pairs).await.into_iter().zip(copies).map(|(origin, copy)| {
            Ok(match direction {
                Direction::Forward => Logs { ours: copy?, theirs: origin? },
                Direction::Back => Logs { ours: origin?, theirs: copy? },
            })
        });
        both.collect()
    }

    /// Like [`Self::logs`]. Logs whose last common records differ get an error that asks for a halt (N4).
    pub(crate) async fn compared(
        &self,
        pairs: &[Pair],
        direction: Direction,
    ) -> Vec<Result<Logs, Error>> {
        let logs = self.logs(pairs, direction).await;
        let checks = pairs.iter().zip(logs).map(|(pair, logs)| {
            async move {
                let logs = logs?;
                self.compare_tails(pair, logs).await.map(|()| logs)
            }
            .boxed()
        });
        stream::iter(checks.collect::<Vec<_>>()).buffered(READS_AT_ONCE).collect().await
    }

    async fn compare_tails(&self, pair: &Pair, Logs { ours, theirs }: Logs) -> Result<(), Error> {
        let common = common(ours, theirs);
        for window in TAIL_WINDOWS {
            let mut left = common.start.max(Offset(common.end.0 - window))..common.end;
            let mut comparison = Comparison::new(false);
            while !left.is_empty() {
                let bytes_max = if window == 1 { 1 } else { TAIL_PAGE_BYTES };
                let [ours, theirs] = self.next_page(pair, &mut left, bytes_max).await?;
                comparison.page(&ours, &theirs).map_err(diverged)?;
            }
            if comparison.matched() > 0 || window >= common.end.records_since(common.start) {
                break;
            }
        }
        Ok(())
    }

    /// Finds where two logs have gone different ways.
    pub(crate) async fn agreement(
        &self,
        pair: &Pair,
        Logs { ours, theirs }: Logs,
    ) -> Result<Agreement, Error> {
        let (common, mut window) = (common(ours, theirs), FIRST_WINDOW);
        loop {
            let from = common.start.max(Offset(common.end.0 - window));
            let (mut left, mut comparison, mut has_diverged) =
                (from..common.end, Comparison::new(false), false);
            while !left.is_empty() && !has_diverged {
                let [ours, theirs] = self.next_page(pair, &mut left, PAGE_BYTES).await?;
                has_diverged = comparison.page(&ours, &theirs).is_err();
            }
            if let Some(end) =
                comparison.matched_end().or_else(|| (from == common.start).then_some(from))
            {
                return Ok(Agreement { end, has_diverged });
            }
            window = window.saturating_mul(16);
        }
    }

    /// The partitions here that may still get a marker, or that have records which are not committed yet.
    pub(crate) async fn unended(&self, pairs: &[Pair]) -> Result<Vec<Obstacle>, Error> {
        let log_ends = self.target.log_ends(pairs).await;
        let mut obstacles = Vec::new();
        for ((Pair { at, .. }, log_end), bounds) in
            pairs.iter().zip(log_ends).zip(self.target.bounds(pairs).await)
        {
            let (log_end, bounds) =
                log_end.and_then(|end| Ok((end, bounds?))).map_err(|error| error.of(at))?;
            if bounds.stable < log_end.max(bounds.end) {
                obstacles.push(Obstacle::OpenTransaction { at: at.clone(), first: bounds.stable });
            }
        }
        Ok(obstacles)
    }

    /// Whether the source has records in these promoted partitions that are not here (N7). It may also mirror them.
    pub(crate) async fn are_late(
        &self,
        survey: &Survey,
        pairs: &[Pair],
    ) -> Vec<Result<bool, Error>> {
        let (compared, ends) =
            (self.compared(pairs, Direction::Back).await, self.source.bounds(pairs).await);
        let judged = pairs.iter().zip(compared).zip(ends).map(|((pair, logs), now)| {
            let mirror = survey.topics[&pair.at.topic].mirror();
            let known = mirror.and_then(|it| it.source_ends.get(&pair.at.partition)).copied();
            async move {
                if known >= Some(now?.end) {
                    return Ok(false);
                }
                match logs {
                    Ok(Logs { ours, theirs }) if theirs.end > ours.end || known.is_none() => {
                        Ok(theirs.end > ours.end)
                    }
                    // Retention or compaction here may have taken the record that would contradict it.
                    Ok(logs) => Ok(!self.ends_in_our_record(pair, logs).await?
                        && !self.reverse_mirrors().await?.contains_key(&pair.at.topic)),
                    Err(error) => error.halt.map(|_| true).ok_or(error),
                }
            }
            .boxed()
        });
        stream::iter(judged.collect::<Vec<_>>()).buffered(READS_AT_ONCE).collect().await
    }

    async fn ends_in_our_record(
        &self,
        pair: &Pair,
        Logs { ours, theirs }: Logs,
    ) -> Result<bool, Error> {
        if common(ours, theirs).is_empty() {
            return Ok(false);
        }
        let [ours, theirs] =
            self.next_page(pair, &mut (Offset(theirs.end.0 - 1)..theirs.end), 1).await?;
        Ok(Comparison::new(true).page(&ours, &theirs).is_ok())
    }

    /// The entries here and at the source in the first part of `left`, which is taken off it.
    pub(crate) async fn next_page(
        &self,
        pair: &Pair,
        left: &mut Range<Offset>,
        bytes_max: u32,
    ) -> Result<[Vec<Entry>; 2], Error> {
        let (ours, theirs) = tokio::join!(
            page(&*self.target, pair, left.clone(), bytes_max),
            page(&*self.source, pair, left.clone(), bytes_max)
        );
        let ((ours, our_reach), (theirs, their_reach)) = (ours?, theirs?);
        left.start = our_reach.min(their_reach);
        Ok([ours, theirs].map(|mut entries| {
            entries.retain(|entry| entry.offset < left.start);
            entries
        }))
    }
}

/// The first entries of `offsets`, which the log covers, and the offset up to which there are no others.
pub(crate) async fn page(
    cluster: &dyn Cluster,
    pair: &Pair,
    offsets: Range<Offset>,
    bytes_max: u32,
) -> Result<(Vec<Entry>, Offset), Error> {
    let from = offsets.start;
    let (entries, reach) = entries(&cluster.read(pair, from, bytes_max).await?, offsets)?;
    // A server may answer with nothing for a while, such as under a quota. That is not evidence of a gap.
    let nothing = || Error::new(format!("a read at offset {from} returned nothing"));
    Ok((entries, reach.filter(|reach| *reach > from).ok_or_else(nothing)?))
}

fn diverged(difference: Difference) -> Error {
    Halt::diverged(difference.to_string()).into()
}
