//! The logs' ends that must have arrived before offsets may follow (N6). `thalweg_mirror_core::round` has the rules.

use std::collections::BTreeMap;

use thalweg_metadata_core::MirrorState;
use thalweg_mirror_core::round::{hold, obstacle};
use thalweg_mirror_core::survey::{Pair, Standing, Survey, Topic};
use thalweg_mirror_core::{Direction, Obstacle};
use thalweg_types::{Offset, TopicPartition};

use crate::{Clusters, Error};

pub(crate) struct Round<'a> {
    clusters: &'a Clusters,
    direction: Direction,
    ends: BTreeMap<TopicPartition, Offset>,
    /// The partitions whose offsets may be committed once there is no obstacle.
    pub(crate) covered: BTreeMap<TopicPartition, Pair>,
}

impl<'a> Round<'a> {
    /// Reads the ends. The survey must be younger than the offsets, so that it has every topic that their groups have written to.
    pub(crate) async fn begin(
        clusters: &'a Clusters,
        direction: Direction,
        survey: &Survey,
    ) -> Result<Self, Error> {
        let topics = survey.topics.values().filter(|it| flows(it, direction));
        let pairs: Vec<_> = match direction {
            Direction::Forward => topics.flat_map(Topic::source_pairs).collect(),
            Direction::Back => topics.flat_map(Topic::pairs).collect(),
        };
        let bounds = clusters.sides(direction).0.bounds(&pairs).await;
        let ends = pairs.into_iter().zip(bounds).map(|(Pair { at, .. }, bounds)| match bounds {
            Ok(bounds) => Ok((at, bounds.end)),
            Err(error) => Err(error.of(at)),
        });
        Ok(Self {
            clusters,
            direction,
            ends: ends.collect::<Result<_, _>>()?,
            covered: BTreeMap::new(),
        })
    }

    /// What the round still waits for.
    pub(crate) async fn obstacles(&mut self, survey: &Survey) -> Vec<Obstacle> {
        let (mut obstacles, mut pairs) = (Vec::new(), Vec::new());
        for topic in survey.topics.values().filter(|topic| flows(topic, self.direction)) {
            for pair in topic.source_pairs().filter(|pair| self.ends.contains_key(&pair.at)) {
                if (pair.at.partition.0 as usize) < topic.partition_counts().1 {
                    pairs.push(pair);
                } else {
                    let text = format!("`thalweg mirror run` has yet to create {}", pair.at);
                    obstacles.push(Obstacle::Other(text));
                }
            }
        }
        let copies = self.clusters.sides(self.direction).1.bounds(&pairs).await;
        for (Pair { at, .. }, copy) in pairs.iter().zip(copies) {
            obstacles.extend(match copy {
                Ok(copy) => obstacle(at, self.ends[at], copy),
                Err(error) => Some(Obstacle::Other(error.of(at).message)),
            });
        }
        self.covered = pairs.into_iter().map(|pair| (pair.at.clone(), pair)).collect();
        obstacles
    }
}

/// Fails if some topic's records do not arrive, so that no round can be complete.
pub(crate) fn check_unheld(survey: &Survey, direction: Direction) -> Result<(), Error> {
    check_unheld_by(survey.topics.values(), direction)
}

/// The same, if the records of all other topics are known to have arrived.
pub(crate) fn check_unheld_by<'a>(
    topics: impl IntoIterator<Item = &'a Topic>,
    direction: Direction,
) -> Result<(), Error> {
    let Some((topic, why)) = topics.into_iter().find_map(|it| Some((it, hold(it, direction)?)))
    else {
        return Ok(());
    };
    let cure = match direction == Direction::Back && topic.is(|it| !it.is_copied()) {
        true => format!(
            "a file's way back holds or fails as a whole, so run `thalweg mirror promote FILE {} --back`, or give it up with `thalweg mirror finish FILE --all`. If the topic is another application's, exclude it in the file",
            topic.name
        ),
        false if topic.is(|it| it.state == MirrorState::Demoted && !it.writes_back) => {
            "it must follow the source first, and `thalweg mirror status` shows what that needs"
                .to_owned()
        }
        false => "mend that, or exclude the topic in the file if no group writes to it".to_owned(),
    };
    Err(Error::refusal(why).advising(cure))
}

fn flows(topic: &Topic, direction: Direction) -> bool {
    topic.direction() == Some(direction)
        || (direction == Direction::Forward && topic.standing == Standing::Missing)
}
