//! What the active controller makes of what it is asked: one decision at a time, each on everything committed before it.

use thalweg_metadata_core::{
    AlterConfigs, AlterPartition, ConfigAlteration, ConfigChange, ConfigTarget, CreateTopic, Error,
    Heartbeat, HeartbeatAnswer, Image, Record, TopicReference,
};
use thalweg_metadata_core::{Decommission, ElectUnclean, PartitionReference, Recover};
use thalweg_replication_core::AlterOutcome;
use thalweg_replication_metadata::{alteration, registration};
use thalweg_types::{BrokerEpoch, ClusterTime, Moment, PartitionIndex, Uuid};

use super::{Active, Flight, Quorum, Work, answer};
use crate::env::{Env, Event, ms};
use crate::message::{Admin, Ask, Host, Told};
use crate::network::MS;

/// Facts to commit, and what to tell whoever asked.
type Decided = (Vec<Record>, Told);

impl Quorum {
    /// Goes on with what waits until something has to be committed.
    pub(super) fn pump(&mut self, env: &mut Env, at: usize) {
        loop {
            let can_answer = self.acting(env) == Some(at);
            let time = self.agree(env, at);
            let controller = &mut self.controllers[at];
            let Some(active) = &mut controller.active else { return };
            if active.flight.is_some() {
                return;
            }
            let Some(work) = active.waiting.pop_front() else { return };
            let now = Moment(ms(env.now));
            let (asker, decided) = match work {
                Work::Activate if self.has_tenures => {
                    let random = Uuid::from_random_bits(self.rng.bits_128());
                    let decision = controller.image.decide_begin_tenure(random, &self.policy);
                    (None, Ok((decision.records, Told::Done)))
                }
                Work::Activate => {
                    let decision = controller.image.decide_activate(self.cluster_id, &self.policy);
                    (None, Ok((decision.records, Told::Done)))
                }
                Work::Expire => {
                    // Nothing that anybody asks comes between the look and what follows from it.
                    let expired = active.sessions.take_expired(&controller.image, now);
                    for node in expired.into_iter().rev() {
                        let is_coordinator =
                            controller.image.node(node).is_some_and(|node| !node.role.keeps_data());
                        active.contacts.check_silent(env, node, is_coordinator);
                        active.waiting.push_front(Work::Fence(node));
                    }
                    continue;
                }
                Work::Fence(node) => {
                    let decision = controller.image.decide_fence(node);
                    (None, decision.map(|decision| (decision.records, Told::Done)))
                }
                Work::Asked { from, life, id, ask } => {
                    let decided = decide(active, &controller.image, &self.policy, &ask, now, time);
                    (Some((from, life, id)), decided)
                }
            };
            let (records, told) =
                decided.unwrap_or_else(|error| (Vec::new(), Told::Refused(error.code())));
            if records.is_empty() {
                if let Some(asker) = asker.filter(|_| can_answer) {
                    answer(env, at, asker, told);
                }
            } else {
                let answer = asker.map(|(from, life, id)| (from, life, id, told));
                self.propose(env, at, records, answer);
            }
        }
    }

    fn propose(
        &mut self,
        env: &mut Env,
        at: usize,
        records: Vec<Record>,
        answer: Option<(Host, u64, u64, Told)>,
    ) {
        let has_reached = self.acting(env) == Some(at);
        self.next_proposal += 1;
        let proposal = self.next_proposal;
        if let Some(active) = &mut self.controllers[at].active {
            active.flight = Some(Flight { proposal, records, answer, has_reached });
        }
        let delay = self.rng.between(MS, 8 * MS);
        env.after(delay, Event::CommitDone { controller: at, proposal });
    }
}

fn decide(
    active: &mut Active,
    image: &Image,
    policy: &thalweg_metadata_core::Policy,
    ask: &Ask,
    now: Moment,
    time: Option<ClusterTime>,
) -> Result<Decided, Error> {
    match ask {
        Ask::Register(request) => {
            active.sessions.check_registration(image, request, now)?;
            let decision = image.decide_register_node(request)?;
            let node = decision.response.node_id;
            let epoch = decision.response.broker_epoch.unwrap_or(BrokerEpoch::NONE);
            Ok((decision.records, Told::Registered { node, epoch }))
        }
        Ask::Heartbeat { node, epoch, applied, want_shutdown, health, clock } => {
            let heartbeat = Heartbeat {
                node_id: *node,
                broker_epoch: *epoch,
                applied: *applied,
                want_shutdown: *want_shutdown,
                others_applied: active.sessions.others_applied(image, *node),
            };
            let mut decision = image.decide_heartbeat(&heartbeat)?;
            let may_rely = active.sessions.heard(image, (*node, *epoch), *applied, now);
            active.contacts.heard(*node, now);
            if let Some(mut health) = health.clone().filter(|_| decision.records.is_empty()) {
                health.is_clock_wrong = time.is_some_and(|time| clock.is_far_from(time.now));
                decision.records = active.sessions.judge_health(image, *node, health, now);
            }
            let HeartbeatAnswer { fenced, may_shut_down } = decision.response;
            Ok((
                decision.records,
                Told::Heartbeat { fenced: fenced || !may_rely, may_shut_down, time },
            ))
        }
        Ask::Hold { node, epoch, hold } => {
            image.check_session(*node, *epoch)?;
            active.sessions.held(*node, *epoch, *hold);
            active.contacts.held(*node, *epoch, *hold);
            Ok((Vec::new(), Told::Done))
        }
        Ask::Alter { partition, proposal } => {
            Ok(alter(image, policy, alteration(*partition, proposal)))
        }
        Ask::Unfit { node, epoch, partition } => {
            let replicas = std::iter::once(*partition).collect();
            let decision = image.decide_replicas_unfit(*node, *epoch, &replicas)?;
            Ok((decision.records, Told::Done))
        }
        Ask::ProducerIds { node, epoch } => {
            let decision = image.decide_allocate_producer_ids(*node, *epoch)?;
            Ok((decision.records, Told::ProducerIds(decision.response)))
        }
        Ask::Watch { .. } => Ok((Vec::new(), Told::Done)),
        Ask::Admin(admin) => administer(image, policy, admin),
    }
}

fn alter(
    image: &Image,
    policy: &thalweg_metadata_core::Policy,
    request: AlterPartition,
) -> Decided {
    let mut decision = image.decide_alter_partitions(&[request], policy);
    let outcome = match decision.response.pop() {
        Some(Ok(state)) => AlterOutcome::Committed(registration(&state)),
        Some(Err(error)) => AlterOutcome::Refused(error.code()),
        None => AlterOutcome::Lost,
    };
    (decision.records, Told::Altered(Box::new(outcome)))
}

fn administer(
    image: &Image,
    policy: &thalweg_metadata_core::Policy,
    admin: &Admin,
) -> Result<Decided, Error> {
    match admin {
        Admin::Create { topic, id, replicas, min_isr, durability, small } => {
            let mut configs = vec![
                ("min.insync.replicas".to_owned(), Some(min_isr.to_string())),
                ("thalweg.durability".to_owned(), Some(durability.to_string())),
            ];
            if *small {
                configs.push(("retention.bytes".to_owned(), Some("20000".to_owned())));
            }
            let request = CreateTopic {
                name: topic.clone(),
                partition_count: -1,
                replication_factor: -1,
                assignments: (0..).map(PartitionIndex).zip(replicas.iter().cloned()).collect(),
                configs,
                new_topic_id: *id,
            };
            let mut decision = image.decide_create_topics(&[request], false, 0, policy);
            decision.response.pop().transpose()?;
            Ok((decision.records, Told::Done))
        }
        Admin::Delete { topic } => {
            let reference = TopicReference::Name(topic.clone());
            let mut decision = image.decide_delete_topics(&[reference], policy);
            decision.response.pop().transpose()?;
            Ok((decision.records, Told::Done))
        }
        Admin::MinIsr { topic, min_isr } => {
            let change = set("min.insync.replicas", min_isr.to_string());
            configure(image, policy, ConfigTarget::Topic(topic.clone()), change)
        }
        Admin::Durability { topic, durability } => {
            let change = set("thalweg.durability", durability.to_string());
            configure(image, policy, ConfigTarget::Topic(topic.clone()), change)
        }
        Admin::Reassign(request) => {
            let mut decision = image.decide_reassign(std::slice::from_ref(request), policy);
            decision.response.pop().transpose()?;
            Ok((decision.records, Told::Done))
        }
        Admin::Recover(stocks) => {
            let request = Recover { execute: true, ..Recover::default() };
            let stocks: Vec<_> = stocks.iter().collect();
            Ok((image.decide_recover(&request, &stocks, policy)?.records, Told::Done))
        }
        Admin::Balance(step) => Ok((image.decide_balance(step, policy).records, Told::Done)),
        Admin::Rebalance => {
            Ok((image.decide_rebalance(Some(Default::default())).records, Told::Done))
        }
        Admin::Decommission(node) => Ok((
            image.decide_decommission(&[*node].into(), Decommission::Empty)?.records,
            Told::Done,
        )),
        Admin::Uncordon(node) => {
            let change = ConfigChange::Delete { name: "cordoned.log.dirs".to_owned() };
            configure(image, policy, ConfigTarget::Broker(*node), change)
        }
        Admin::Preferred => Ok((image.decide_elect_all_preferred().records, Told::Done)),
        Admin::Unclean { topic, partition_epoch, candidates } => {
            let partition =
                PartitionReference { topic: topic.clone(), partition: PartitionIndex(0) };
            let (partition_epoch, candidates) = (*partition_epoch, candidates.clone());
            let request = ElectUnclean { partition, partition_epoch, candidates };
            Ok((image.decide_elect_unclean(&request)?.records, Told::Done))
        }
    }
}

fn set(name: &str, value: String) -> ConfigChange {
    ConfigChange::Set { name: name.to_owned(), value }
}

fn configure(
    image: &Image,
    policy: &thalweg_metadata_core::Policy,
    target: ConfigTarget,
    change: ConfigChange,
) -> Result<Decided, Error> {
    let alteration = ConfigAlteration { target, changes: vec![change], replace: false };
    let request = AlterConfigs { resources: vec![alteration], validate_only: false };
    let mut decision = image.decide_alter_configs(&request, policy);
    decision.response.pop().transpose()?;
    Ok((decision.records, Told::Done))
}
