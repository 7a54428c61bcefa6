//! The effects of a plan: how much it copies, how balanced the brokers are before and after, and how long it takes.

use std::collections::BTreeMap;

use thalweg_proto::admin::v1 as proto;

/// A partition as it is.
#[derive(Debug, Clone, Default)]
pub(super) struct Known {
    pub(super) replicas: Vec<i32>,
    pub(super) leader: i32,
    pub(super) size_bytes: u64,
}

/// Every partition, by topic and number.
pub(super) type Partitions = BTreeMap<(String, i32), Known>;

/// One partition of a plan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) from: Vec<i32>,
    pub(super) to: Vec<i32>,
    /// The bytes copied to all new replicas together. It is 0 if only the order of the replicas changes.
    pub(super) copied_bytes: u64,
}

/// A broker's load before and after the plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Share {
    pub(super) replicas: (u64, u64),
    pub(super) preferred: (u64, u64),
    pub(super) size_bytes: (u64, u64),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) steps: Vec<Step>,
    pub(super) shares: BTreeMap<i32, Share>,
    pub(super) copied_bytes: u64,
    /// The bytes sent by the broker that sends most. With a throttle, this determines how long the plan takes.
    pub(super) sent_bytes_max: u64,
}

impl Plan {
    /// Sums up the moves among `brokers`, which are the brokers that may hold replicas.
    pub(super) fn new(
        moves: &[proto::Reassignment],
        partitions: &Partitions,
        brokers: impl IntoIterator<Item = i32>,
    ) -> Self {
        let mut shares: BTreeMap<_, _> =
            brokers.into_iter().map(|id| (id, Share::default())).collect();
        let mut sent: BTreeMap<i32, u64> = BTreeMap::new();
        let mut steps = Vec::with_capacity(moves.len());
        let targets: BTreeMap<_, _> = moves
            .iter()
            .filter_map(|step| {
                let name = step.partition.as_ref()?;
                Some(((name.topic.clone(), name.partition), &step.replicas))
            })
            .collect();
        for (name, known) in partitions {
            let target = targets.get(name).copied().unwrap_or(&known.replicas);
            count(&mut shares, &known.replicas, known.size_bytes, |pair| &mut pair.0);
            count(&mut shares, target, known.size_bytes, |pair| &mut pair.1);
            if target == &known.replicas {
                continue;
            }
            let added = target.iter().filter(|id| !known.replicas.contains(id)).count() as u64;
            let copied_bytes = known.size_bytes.saturating_mul(added);
            *sent.entry(known.leader).or_default() += copied_bytes;
            steps.push(Step {
                topic: name.0.clone(),
                partition: name.1,
                from: known.replicas.clone(),
                to: target.clone(),
                copied_bytes,
            });
        }
        Self {
            copied_bytes: steps.iter().map(|step| step.copied_bytes).sum(),
            sent_bytes_max: sent.into_values().max().unwrap_or_default(),
            steps,
            shares,
        }
    }

    /// How long the plan takes if each broker sends `rate` bytes a second.
    pub(super) fn seconds_at(&self, rate: u64) -> u64 {
        self.sent_bytes_max.div_ceil(rate.max(1))
    }

    /// Moves that copy something.
    pub(super) fn copies(&self) -> usize {
        let is_copy = |step: &&Step| step.to.iter().any(|id| !step.from.contains(id));
        self.steps.iter().filter(is_copy).count()
    }
}

fn count(
    shares: &mut BTreeMap<i32, Share>,
    replicas: &[i32],
    size_bytes: u64,
    side: fn(&mut (u64, u64)) -> &mut u64,
) {
    for (at, id) in replicas.iter().enumerate() {
        let share = shares.entry(*id).or_default();
        *side(&mut share.replicas) += 1;
        *side(&mut share.preferred) += u64::from(at == 0);
        *side(&mut share.size_bytes) += size_bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn move_to(topic: &str, partition: i32, replicas: &[i32]) -> proto::Reassignment {
        let partition = Some(proto::TopicPartition { topic: topic.to_owned(), partition });
        proto::Reassignment { partition, replicas: replicas.to_vec() }
    }

    fn partitions() -> Partitions {
        let known = |replicas: &[i32], size_bytes| Known {
            replicas: replicas.to_vec(),
            leader: replicas[0],
            size_bytes,
        };
        [
            (("a".to_owned(), 0), known(&[1, 2], 100)),
            (("a".to_owned(), 1), known(&[1, 2], 50)),
            (("b".to_owned(), 0), known(&[2, 1], 7)),
        ]
        .into()
    }

    #[test]
    fn a_plan_says_what_is_copied_and_who_has_what_then() {
        let moves = [move_to("a", 0, &[3, 2]), move_to("b", 0, &[3, 4])];
        let plan = Plan::new(&moves, &partitions(), [1, 2, 3, 4, 5]);
        assert_eq!((plan.steps.len(), plan.copies()), (2, 2));
        assert_eq!(plan.copied_bytes, 100 + 2 * 7);
        assert_eq!(plan.sent_bytes_max, 100, "1 leads what is largest");
        assert_eq!((plan.seconds_at(30), plan.seconds_at(1_000)), (4, 1));
        let share = |id| plan.shares[&id];
        assert_eq!((share(1).replicas, share(1).preferred), ((3, 1), (2, 1)));
        assert_eq!((share(3).replicas, share(3).size_bytes), ((0, 2), (0, 107)));
        assert_eq!(share(5), Share::default());
    }

    #[test]
    fn another_order_copies_nothing_and_what_stays_is_no_step() {
        let moves = [move_to("a", 0, &[2, 1]), move_to("a", 1, &[1, 2]), move_to("gone", 0, &[1])];
        let plan = Plan::new(&moves, &partitions(), [1, 2]);
        assert_eq!((plan.steps.len(), plan.copies(), plan.copied_bytes), (1, 0, 0));
        assert_eq!(plan.shares[&2].preferred, (1, 2));
    }
}
