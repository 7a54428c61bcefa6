//! What a run is about: the cluster's shape, its topics, its load, for how long, and which kinds of faults; all of it from the seed.

use thalweg_invariants::Mutant;
use thalweg_log_core::CompactionConfig;
use thalweg_types::Durability;
use thalweg_types::TransactionProtocol::{V1, V2};

use crate::message::BROKERS_MAX;
use crate::network::{SECOND, Time};
use crate::rng::Rng;
use crate::script::Script;
use crate::transactions::{self, Setup, Work};

#[derive(Debug, Clone)]
pub(crate) struct Plan {
    pub(crate) brokers: usize,
    pub(crate) topics: Vec<TopicPlan>,
    pub(crate) producers: usize,
    /// Producers that are content with the leader (`acks=1`).
    pub(crate) hasty: usize,
    /// When everything is healed.
    pub(crate) faults_until: Time,
    /// Longest pause between two faults.
    pub(crate) pause: Time,
    pub(crate) kinds: Kinds,
    pub(crate) later: Later,
    pub(crate) script: Option<Script>,
    /// Coordinators write to a topic of their own.
    pub(crate) coordinators: bool,
    /// With groups that they decide about.
    pub(crate) groups: Groups,
    /// All topics are compacted.
    pub(crate) compaction: Option<Compaction>,
    /// Coordinators decide about transactions too.
    pub(crate) transactions: Option<Setup>,
    /// Messages of transactions that come late, of 1,000.
    pub(crate) strays: u64,
}

/// How topics are compacted, and what else happens to them.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Compaction {
    pub(crate) config: CompactionConfig,
    pub(crate) segment_bytes: u64,
    pub(crate) deletes_records: bool,
    /// The operator elects any replica as soon as a partition has no leader.
    pub(crate) has_unclean_elections: bool,
}

/// How many groups and members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Groups {
    None,
    Few,
    Many,
}

#[derive(Debug, Clone)]
pub(crate) struct TopicPlan {
    pub(crate) name: String,
    pub(crate) replication_factor: usize,
    pub(crate) min_isr: u32,
    pub(crate) durability: Durability,
    /// Retention takes old records during the run.
    pub(crate) is_small: bool,
}

/// Which faults a run has.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Kinds {
    pub(crate) network: bool,
    pub(crate) power: bool,
    pub(crate) damage: bool,
    pub(crate) pauses: bool,
    pub(crate) controllers: bool,
    pub(crate) administration: bool,
    /// Several at once, and one after the other without pause.
    pub(crate) storms: bool,
}

/// What came to the random mix after the first seeds were kept for ever: drawn apart from the rest, so that those go on being what they
/// were.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Later {
    /// Links are held up: nothing is lost, and all of it comes later.
    pub(crate) holds: bool,
    pub(crate) repeats: bool,
    /// The operator wants other numbers of replicas, and elects uncleanly where nothing else helps.
    pub(crate) wishes: bool,
    /// High watermarks that a log notes down are old.
    pub(crate) old_positions: bool,
    /// Cuts wait for the disk, and other things happen first.
    pub(crate) late_cuts: bool,
    /// Metadata entries that come together are followed together.
    pub(crate) coalesces: bool,
    /// Brokers hold their sessions by streams, whose ends tell of their deaths sooner, later, never or falsely.
    pub(crate) session_holds: bool,
    /// Consumers read from followers as well (KIP-392).
    pub(crate) reads_anywhere: bool,
    /// Replicas that catch up are pushed to at a rate.
    pub(crate) throttles: bool,
    /// Disks are copied and put back, and controllers open tenures.
    pub(crate) restores: bool,
    /// Brokers report their health, and disks hang.
    pub(crate) health: bool,
    /// The controller moves replicas by itself.
    pub(crate) balances: bool,
    /// One producer writes with request ids.
    pub(crate) request_ids: bool,
}

impl Plan {
    pub(crate) fn random(seed: u64) -> Self {
        let mut plan = Self::early(seed);
        let mut rng = Rng::new(seed, "later plan");
        plan.hasty = usize::from(rng.chance(400));
        plan.later = Later {
            holds: plan.kinds.network && rng.chance(500),
            repeats: plan.kinds.network && rng.chance(500),
            old_positions: rng.chance(400),
            wishes: plan.kinds.administration && rng.chance(500),
            // Last: what is drawn before it stays what it was for the seeds that are kept.
            late_cuts: rng.chance(600),
            coalesces: rng.chance(500),
            session_holds: rng.chance(600),
            ..Later::default()
        };
        let mut rng = Rng::new(seed, "plan of readers");
        (plan.later.reads_anywhere, plan.later.throttles) = (rng.chance(300), rng.chance(300));
        plan.later.health = Rng::new(seed, "plan of health").chance(500);
        plan.later.request_ids = Rng::new(seed, "plan of request ids").chance(300);
        plan
    }

    /// The mix of the first seeds.
    pub(crate) fn early(seed: u64) -> Self {
        let mut rng = Rng::new(seed, "plan");
        let brokers = usize::try_from(rng.between(3, BROKERS_MAX as u64)).unwrap_or(3);
        let count = rng.between(1, 2);
        let topics = (0..count).map(|at| {
            let is_replicated = rng.chance(150);
            TopicPlan {
                name: format!("topic-{at}"),
                replication_factor: 3,
                min_isr: if rng.chance(850) { 2 } else { 1 },
                durability: if is_replicated { Durability::Replicated } else { Durability::Fsync },
                is_small: rng.chance(250),
            }
        });
        let topics = topics.collect();
        let mut kind = |per_mille| rng.chance(per_mille);
        let kinds = Kinds {
            network: kind(800),
            power: kind(700),
            damage: kind(400),
            pauses: kind(500),
            controllers: kind(700),
            administration: kind(600),
            storms: kind(400),
        };
        Self {
            brokers,
            topics,
            producers: usize::try_from(rng.between(2, 4)).unwrap_or(2),
            hasty: 0,
            faults_until: rng.between(40, 120) * SECOND,
            pause: rng.between(1, 6) * SECOND,
            kinds,
            later: Later::default(),
            script: None,
            coordinators: false,
            groups: Groups::None,
            compaction: None,
            transactions: None,
            strays: 0,
        }
    }

    /// With coordinators, and whatever befalls them besides. Nothing that takes back what is committed: that would be somebody else's fault.
    pub(crate) fn coordinated(seed: u64) -> Self {
        let mut plan = Self::random(seed);
        plan.coordinators = true;
        plan.groups = Groups::Many;
        plan.kinds.damage = false;
        plan.kinds.administration = false;
        plan.later.wishes = false;
        for topic in &mut plan.topics {
            topic.durability = Durability::Fsync;
        }
        plan
    }

    /// With transactions beside the plain producers. Retention takes nothing, so that readers can account for every record.
    pub(crate) fn transactional(seed: u64) -> Self {
        let (mut plan, mut rng) = (Self::coordinated(seed), Rng::new(seed, "plan of transactions"));
        let model = TopicPlan { is_small: false, ..plan.topics[0].clone() };
        let topic = |at| TopicPlan { name: format!("topic-{at}"), ..model.clone() };
        plan.topics = (0..transactions::TOPICS).map(topic).collect();
        (plan.groups, plan.producers) = (Groups::None, 1);
        plan.faults_until = rng.between(15, 40) * SECOND;
        plan.pause *= rng.between(1, 3);
        plan.strays = [0, 20, 150][rng.index(3)];
        let works = [Work::Bank, Work::Copy, Work::Queue, Work::Bank, Work::Copy];
        let works = &works[..3 + rng.index(3)];
        plan.transactions = Some(Setup {
            producers: works
                .iter()
                .map(|it| (if rng.chance(600) { V2 } else { V1 }, *it))
                .collect(),
            timeout_ms: [300, 1_500, 4_000][rng.index(3)],
            id_expiration_ms: if rng.chance(250) { 2_000 } else { 3_600_000 },
            epochs_left: rng.chance(400).then(|| rng.below(40) as i16),
            transactions_max: u64::MAX,
            aborts_at_will: true,
        });
        plan
    }

    /// With compacted topics. The usual faults are further apart, because these runs have their own too.
    pub(crate) fn compacted(seed: u64) -> Self {
        let (mut plan, mut rng) = (Self::random(seed), Rng::new(seed, "plan of compaction"));
        plan.faults_until = rng.between(30, 70) * SECOND;
        plan.pause *= rng.between(1, 2);
        plan.later.throttles = rng.chance(800);
        let config = CompactionConfig {
            delete_retention_ms: [0, 300, 1_000, 4_000, 600_000][rng.index(5)],
            dirty_ppm_min: [0, 200_000, 500_000][rng.index(3)],
            ..CompactionConfig::default()
        };
        plan.compaction = Some(Compaction {
            config,
            segment_bytes: rng.between(800, 5_000),
            deletes_records: rng.chance(300),
            has_unclean_elections: rng.chance(400),
        });
        plan
    }

    /// With brokers that are restored from copies.
    pub(crate) fn restored(seed: u64) -> Self {
        let mut plan = Self::random(seed);
        plan.later.restores = true;
        plan
    }

    /// With the balancer, and enough brokers and partitions for it to have a choice.
    pub(crate) fn balanced(seed: u64) -> Self {
        let mut plan = Self::random(seed);
        (plan.later.balances, plan.brokers, plan.producers) = (true, BROKERS_MAX, 4);
        let topics = plan.topics.iter().cycle().take(4).enumerate();
        plan.topics = topics
            .map(|(at, it)| TopicPlan { name: format!("topic-{at}"), ..it.clone() })
            .collect();
        plan
    }

    /// A random plan with more of what a planted bug needs to show.
    pub(crate) fn biased(seed: u64, bug: Mutant) -> Self {
        let mut plan = Self::random(seed);
        let kinds = &mut plan.kinds;
        kinds.power = true;
        match bug {
            Mutant::M18 | Mutant::M25 | Mutant::M30 => kinds.damage = true,
            Mutant::M11 | Mutant::M12 | Mutant::M29 => kinds.administration = true,
            Mutant::M31 | Mutant::M32 => plan.later.session_holds = true,
            _ => {}
        }
        if bug == Mutant::M12 {
            plan.topics.iter_mut().for_each(|topic| topic.durability = Durability::Replicated);
        }
        plan
    }

    /// The cluster of the script, and no fault but those of the script.
    pub(crate) fn scripted(script: Script) -> Self {
        let kinds = Kinds {
            network: false,
            power: false,
            damage: false,
            pauses: false,
            controllers: false,
            administration: false,
            storms: false,
        };
        let (stage, transactions) = (script.stage, script.transactions.clone());
        let topics = if transactions.is_some() { transactions::TOPICS } else { stage.topics };
        let topics = (0..topics).map(|at| TopicPlan {
            name: format!("topic-{at}"),
            replication_factor: 3,
            min_isr: stage.min_isr,
            durability: stage.durability,
            is_small: stage.is_small,
        });
        Self {
            brokers: stage.brokers,
            topics: topics.collect(),
            producers: stage.topics.max(2),
            hasty: 1,
            faults_until: script.until,
            pause: SECOND,
            kinds,
            later: Later {
                old_positions: stage.old_positions,
                throttles: stage.is_compacted,
                health: stage.reports_health,
                restores: stage.restores,
                ..Later::default()
            },
            script: Some(script),
            coordinators: stage.groups != Groups::None || transactions.is_some(),
            transactions,
            strays: 0,
            groups: stage.groups,
            compaction: stage.is_compacted.then(|| Compaction {
                config: CompactionConfig {
                    delete_retention_ms: 1_000,
                    dirty_ppm_min: 0,
                    ..CompactionConfig::default()
                },
                segment_bytes: 3_000,
                deletes_records: false,
                has_unclean_elections: false,
            }),
        }
    }

    pub(crate) fn topic_names(&self) -> Vec<String> {
        self.topics.iter().map(|topic| topic.name.clone()).collect()
    }
}
