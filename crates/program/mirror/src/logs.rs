//! Looks at one partition's two logs: where they stand, and whether they agree.

use std::ops::Range;

use futures_util::{FutureExt as _, StreamExt as _, stream};
use thalweg_mirror_core::compare::{Comparison, Difference, TAIL_WINDOWS, common};
use thalweg_mirror_core::survey::Pair;
use thalweg_mirror_core::{Bounds, Direction, Entry, Halt, entries};
use thalweg_types::Offset;

use crate::{Cluster, Clusters, Error};

/// Partitions whose logs are read at the same time.
pub(crate) const READS_AT_ONCE: usize = 16;

const TAIL_PAGE_BYTES: u32 = 256 * 1024;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Logs {
    pub(crate) ours: Bounds,
    pub(crate) theirs: Bounds,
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
