//! Reads both logs of every partition, and names the first difference (N1).

use futures_util::{StreamExt as _, stream};
use thalweg_metadata_core::Mirror;
use thalweg_mirror_core::compare::{Comparison, Difference, common};
use thalweg_mirror_core::configs::tombstone_life_ms;
use thalweg_mirror_core::survey::{Pair, Topic};
use thalweg_mirror_core::{Direction, LastValues};
use thalweg_types::TopicName;

use super::is_mirrored;
use crate::logs::{Logs, PAGE_BYTES, READS_AT_ONCE, page};
use crate::topics::{check_linked, check_unhalted};
use crate::{Chosen, Cluster, Clusters, Error, Patience};

/// Each compacted one may take 200 MB.
const COMPACTED_AT_ONCE: usize = 2;

/// The result for one topic.
#[derive(Debug, Clone, Default)]
pub struct Verified {
    /// Records and markers that are equal on both sides.
    pub matched: u64,
    /// Offsets that one side has beyond the other's end. They were not compared.
    pub uncompared: u64,
    /// The last values of only some keys were compared.
    pub is_sample: bool,
    /// The first one in each partition that has any.
    pub differences: Vec<String>,
}

impl Clusters {
    /// `patience` is for failures that may pass, not for the reading.
    pub async fn verify(
        &self,
        chosen: &Chosen,
        patience: impl Fn() -> Patience<'static>,
        mut done: impl FnMut(&TopicName, &Verified),
    ) -> Result<(), Error> {
        let survey = self.survey().await?;
        for topic in chosen.of(&survey, is_mirrored)? {
            if let Err(error) = check_linked(topic) {
                done(
                    &topic.name,
                    &Verified { differences: vec![error.message], ..Verified::default() },
                );
                continue;
            }
            let (name, (there, here)) = (&topic.name, topic.partition_counts());
            let mut is_compacted = false;
            for side in [&*self.source as &dyn Cluster, &*self.target] {
                for configs in side.configs(std::slice::from_ref(name)).await {
                    is_compacted |= tombstone_life_ms(&configs?).is_some();
                }
            }
            let halt = check_unhalted(topic).err().map(|it| it.message);
            let mut total = Verified { differences: Vec::from_iter(halt), ..Verified::default() };
            if there != here {
                total
                    .differences
                    .push(format!("it has {here} partitions here, and {there} at the source"));
            }
            let partitions = (0..there.min(here))
                .map(|index| self.verify_partition(topic, index, is_compacted, &patience));
            let mut results = stream::iter(partitions).buffered(if is_compacted {
                COMPACTED_AT_ONCE
            } else {
                READS_AT_ONCE
            });
            while let Some(one) = results.next().await.transpose()? {
                total.matched += one.matched;
                total.uncompared += one.uncompared;
                total.is_sample |= one.is_sample;
                total.differences.extend(one.differences);
            }
            done(name, &total);
        }
        Ok(())
    }

    async fn verify_partition(
        &self,
        topic: &Topic,
        index: usize,
        is_compacted: bool,
        patience: &impl Fn() -> Patience<'static>,
    ) -> Result<Verified, Error> {
        let mut reader = Reader {
            clusters: self,
            topic: &topic.name,
            index,
            pair: topic.all_pairs().nth(index),
            logs: None,
        };
        let Logs { ours, theirs } = patience().retry(async || reader.logs().await).await?;
        let mut left = common(ours, theirs);
        let settled = left.start..ours.stable.min(theirs.stable);
        // A promoted topic goes its own way, and may have deleted any key since.
        let has_same_keys = ours.end == theirs.end || topic.mirror().is_some_and(Mirror::is_copied);
        let mut values = (is_compacted && has_same_keys).then(|| LastValues::new(settled));
        let mut comparison = Comparison::new(!is_compacted);
        let mut difference: Option<Difference> = None;
        while !left.is_empty() && difference.is_none() {
            let read = async || {
                let (pair, logs) = reader.take().await?;
                // Retention may pass a slow reader.
                left.start = left.start.max(common(logs.ours, logs.theirs).start);
                let page = if left.is_empty() {
                    Default::default()
                } else {
                    self.next_page(&pair, &mut left, PAGE_BYTES).await?
                };
                (reader.pair, reader.logs) = (Some(pair), Some(logs));
                Ok(page)
            };
            let [ours, theirs] = patience().retry(read).await?;
            difference = comparison.page(&ours, &theirs).err();
            if let Some(values) = &mut values {
                values.take(0, &ours);
                values.take(1, &theirs);
            }
        }
        if let Some(values) = values.as_mut().filter(|_| difference.is_none()) {
            let now = patience().retry(async || reader.logs().await).await?;
            let sides = [(&*self.target as &dyn Cluster, now.ours), (&*self.source, now.theirs)];
            for (side, (cluster, bounds)) in sides.into_iter().enumerate() {
                let mut rest = left.end.max(bounds.start)..bounds.end;
                while !rest.is_empty() {
                    let read = async || {
                        let (pair, logs) = reader.take().await?;
                        let page = page(cluster, &pair, rest.clone(), PAGE_BYTES).await?;
                        (reader.pair, reader.logs) = (Some(pair), Some(logs));
                        Ok(page)
                    };
                    let (entries, reach) = patience().retry(read).await?;
                    values.take(side, &entries);
                    rest.start = reach;
                }
            }
            difference = values.first_difference();
        }
        Ok(Verified {
            matched: comparison.matched(),
            uncompared: ours.end.0.abs_diff(theirs.end.0),
            is_sample: values.is_some_and(|values| values.is_sample()),
            differences: Vec::from_iter(difference.map(|it| format!("partition {index}: {it}"))),
        })
    }
}

/// Finds one partition's leaders again after a read has failed.
struct Reader<'a> {
    clusters: &'a Clusters,
    topic: &'a TopicName,
    index: usize,
    pair: Option<Pair>,
    logs: Option<Logs>,
}

impl Reader<'_> {
    async fn logs(&mut self) -> Result<Logs, Error> {
        let pair = match self.pair.take() {
            Some(pair) => pair,
            None => self.find().await?,
        };
        let logs =
            self.clusters.logs(std::slice::from_ref(&pair), Direction::Forward).await.remove(0);
        let logs = logs.map_err(|error| error.of(&pair.at))?;
        (self.pair, self.logs) = (Some(pair), Some(logs));
        Ok(logs)
    }

    /// The caller puts it back if its read succeeds.
    async fn take(&mut self) -> Result<(Pair, Logs), Error> {
        if self.pair.is_none() || self.logs.is_none() {
            self.logs().await?;
        }
        Ok(self.pair.take().zip(self.logs.take()).expect("it was just looked up"))
    }

    async fn find(&self) -> Result<Pair, Error> {
        let mut survey = self.clusters.survey().await?;
        let gone = || Error::refusal(format!("topic {} was deleted meanwhile", self.topic));
        let topic = survey.topics.remove(self.topic).ok_or_else(gone)?;
        check_linked(&topic)?;
        topic.all_pairs().nth(self.index).ok_or_else(gone)
    }
}
