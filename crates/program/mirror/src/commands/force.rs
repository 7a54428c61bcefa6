//! Promotes topics as they are, without the source (N7).

use std::collections::{BTreeMap, BTreeSet};

use thalweg_metadata_core::{Mirror, MirrorChange, MirrorState, Owned, Owner};
use thalweg_mirror_core::survey::{Pair, TargetTopic};
use thalweg_mirror_core::{Obstacle, Owners, Selection};
use thalweg_types::{LeaderEpoch, NodeId, PartitionIndex, TopicId, TopicName, TopicPartition};

use crate::topics::Changes;
use crate::{Chosen, Error, Patience, Setup, Target};

/// A topic of a forced promotion, as it stood before.
#[derive(Debug, Clone)]
pub struct Forced {
    pub name: TopicName,
    pub mirror: Mirror,
    topic: TargetTopic,
}

/// The topics that a forced promotion is about. It needs no source, so the file only selects them.
pub async fn forcible(
    target: &dyn Target,
    selection: &Selection,
    chosen: &Chosen,
) -> Result<Vec<Forced>, Error> {
    let here = target.describe().await?.topics;
    let forced = |name: &TopicName| {
        let topic = here.get(name).filter(|_| selection.has_topic(name.as_str()))?;
        Some(Forced { name: name.clone(), mirror: topic.mirror.clone()?, topic: topic.clone() })
    };
    let topics: Vec<_> = match chosen {
        Chosen::All => here.keys().filter_map(forced).collect(),
        Chosen::Named(names) => {
            let lacking = |name| {
                Error::refusal(format!("topic {name} is not a mirror topic that the file selects"))
            };
            names
                .iter()
                .map(|name| forced(name).ok_or_else(|| lacking(name)))
                .collect::<Result<_, _>>()?
        }
    };
    if topics.is_empty() {
        return Err(Error::refusal("the file selects no mirror topic"));
    }
    Ok(topics)
}

/// Promotes the topics, and returns what the operator must still know. The registry and the ACLs change sides only with the file's last
/// mirror topic, because forcing one topic is also the cure for one that the source has deleted.
pub async fn force(
    target: &dyn Target,
    setup: &dyn Setup,
    selection: &Selection,
    topics: &[Forced],
    patience: &Patience<'_>,
) -> Result<Vec<String>, Error> {
    let due: Vec<_> = topics.iter().filter(|it| it.mirror.state != MirrorState::Promoted).collect();
    // Forcing a topic with a way back only calls off its return.
    let cut_off = topics.iter().filter(|it| !it.mirror.writes_back);
    let sources: BTreeSet<_> = cut_off.map(|it| &it.mirror.source.cluster_id).collect();
    let (view, mut changes) = (target.describe().await?, Changes::default());
    let others_follow = view.topics.iter().any(|(name, topic)| {
        selection.has_topic(name.as_str())
            && !topics.iter().any(|it| it.name == *name)
            && topic
                .mirror
                .as_ref()
                .is_some_and(|it| it.is_copied() && sources.contains(&it.source.cluster_id))
    });
    due.iter().for_each(|it| changes.push(&it.topic, [MirrorChange::Force]));
    for owners in sources.iter().filter(|_| !others_follow).map(|it| Owners::new(it, &view.owners))
    {
        let owned =
            [Owned::Rights].into_iter().chain(setup.has_registry().then_some(Owned::Registry));
        changes.owners.extend(owned.filter_map(|it| owners.change(it, Some(Owner::Here))));
    }
    changes.make(target).await?;
    let note = if others_follow {
        Some(
            "other topics are still copied, so the schema registry and the ACLs stay with their owner",
        )
    } else if !sources.is_empty() {
        setup.open_registry(true).await?;
        Some(
            "if the source returns, keep its clients away; to make it a mirror of this cluster, run `thalweg mirror demote` there",
        )
    } else {
        None
    };
    wait_for_aborts(target, &due, patience).await?;
    Ok(Vec::from_iter(note.map(str::to_owned)))
}

/// Waits until the leaders have aborted the source's open transactions.
async fn wait_for_aborts(
    target: &dyn Target,
    due: &[&Forced],
    patience: &Patience<'_>,
) -> Result<(), Error> {
    let pairs = due.iter().flat_map(|Forced { name, mirror, topic }| {
        (0..).map(PartitionIndex).take(topic.partition_count).map(|partition| Pair {
            at: TopicPartition { topic: name.clone(), partition },
            topic_id: topic.id,
            epoch: mirror.epoch + 1,
            source_topic_id: TopicId::ZERO,
            leader: NodeId::NONE,
            leader_epoch: LeaderEpoch::NONE,
        })
    });
    let (pairs, mut ends): (Vec<_>, _) = (pairs.collect(), BTreeMap::new());
    let aborted = patience.until_clear(async || {
        let mut obstacles = Vec::new();
        for (Pair { at, .. }, bounds) in pairs.iter().zip(target.bounds(&pairs).await) {
            let bounds = bounds.map_err(|error| error.of(at))?;
            // Clients may begin transactions of their own at once.
            if bounds.stable < *ends.entry(at.clone()).or_insert(bounds.end) {
                obstacles.push(Obstacle::OpenTransaction { at: at.clone(), first: bounds.stable });
            }
        }
        Ok(obstacles)
    });
    aborted.await.map_err(|error| {
        error.of("the topics are promoted, but not all their leaders have taken over")
    })
}
