//! One run: the cluster, its clients and its faults, moved on event by event, and looked at after each.

mod audit;
mod coordinated;
mod grouped;
mod steps;
mod transactional;

use thalweg_metadata_core::LeaderRecovery;
use thalweg_replication_core::Role;
use thalweg_types::{BrokerEpoch, Durability, NodeId, Offset, TopicIdPartition};

use crate::broker::{Broker, Cleaner};
use crate::clients::Clients;
use crate::coordinators::{Coordinator, Judge};
use crate::disk::DiskLog;
use crate::env::{Env, Event};
use crate::groups::{self, Members};
use crate::message::{
    Admin, Ask, BROKERS_MAX, CLIENTS, CONTROLLERS, FIRST_CONTROLLER, FIRST_COORDINATOR, HOSTS,
    Host, Message,
};
use crate::nemesis::Nemesis;
use crate::network::{SECOND, Time};
use crate::plan::Plan;
use crate::quorum::Quorum;
use crate::rng::Rng;
use crate::script::Actors;
use crate::transactions;
pub use steps::Crash;
use steps::Steps;

pub(crate) struct Sim {
    pub(crate) env: Env,
    pub(crate) brokers: Vec<Broker>,
    pub(crate) quorum: Quorum,
    pub(crate) clients: Clients,
    pub(crate) nemesis: Nemesis,
    pub(crate) plan: Plan,
    pub(crate) is_healed: bool,
    healed_at: Time,
    /// For how long after that a broker was still degraded.
    probation: Time,
    /// The audit found everything as it should be.
    pub(crate) is_over: bool,
    /// By partition: how much of the checker's view unclean elections gave up.
    given_up: u64,
    /// Of the script.
    pub(crate) cast: Option<Actors>,
    pub(crate) steps_played: usize,
    pub(crate) copy: Option<(TopicIdPartition, DiskLog)>,
    pub(crate) coordinators: Vec<Coordinator>,
    pub(crate) judge: Judge,
    coordinated_rng: Rng,
    pub(crate) members: Members,
    pub(crate) group_judge: groups::Judge,
    pub(crate) steps: Steps,
    pub(crate) transactional: Option<transactions::Clients>,
    /// The run goes on to its end whatever becomes of transactions, and counts what clients see.
    pub(crate) tolerates_anomalies: bool,
}

impl Sim {
    pub(crate) fn new(seed: u64, plan: Plan, is_tracing: bool) -> Self {
        let mut env = Env::new(seed, is_tracing);
        let brokers: Vec<_> = (0..plan.brokers).map(|host| Broker::new(seed, host)).collect();
        let mut clients = Clients::new(seed, &plan.topic_names(), plan.producers, plan.hasty);
        if plan.later.request_ids {
            clients.use_request_ids();
        }
        let nemesis = Nemesis::new(seed);
        for broker in 0..brokers.len() {
            env.at(0, Event::StartBroker { broker });
        }
        env.at(0, Event::QuorumTick);
        for client in 0..clients.count() {
            env.at(4 * SECOND, Event::ClientTick { client });
        }
        env.at(SECOND, Event::Nemesis);
        env.at(plan.faults_until, Event::Heal);
        let mut quorum = Quorum::new(seed);
        quorum.has_tenures = plan.later.restores;
        let mut sim = Self {
            env,
            brokers,
            quorum,
            clients,
            nemesis,
            plan,
            is_healed: false,
            healed_at: 0,
            probation: 0,
            is_over: false,
            given_up: 0,
            cast: None,
            steps_played: 0,
            copy: None,
            coordinators: Vec::new(),
            judge: Judge::default(),
            coordinated_rng: Rng::new(seed, "coordinated"),
            members: Members::none(seed),
            group_judge: groups::Judge::default(),
            steps: Steps::default(),
            transactional: None,
            tolerates_anomalies: false,
        };
        sim.start_coordinators(seed);
        sim.start_groups(seed);
        sim.start_transactions(seed);
        sim.clients.read_anywhere = sim.plan.later.reads_anywhere;
        for broker in &mut sim.brokers {
            broker.faults.rate = sim.nemesis.clock_rate();
            broker.faults.keeps_old_positions = sim.plan.later.old_positions;
            broker.faults.late_cuts = sim.plan.later.late_cuts;
            broker.faults.coalesces = sim.plan.later.coalesces;
            broker.faults.throttles = sim.plan.later.throttles;
            broker.faults.reports_health = sim.plan.later.health;
            broker.holds.are_used = sim.plan.later.session_holds;
            broker.cleaner = sim.plan.compaction.map(|plan| Cleaner::new(seed, broker.host, plan));
        }
        if sim.plan.compaction.is_some() && sim.plan.script.is_none() {
            sim.env.at(5 * SECOND, Event::CompactionFault);
        }
        if sim.plan.later.balances {
            sim.env.at(5 * SECOND, Event::Balance);
        }
        if let Some(first) = sim.plan.script.as_ref().and_then(|script| script.steps.first()) {
            sim.env.at(first.at, Event::Script(0));
        }
        sim
    }

    /// To the end, or to the first violation.
    pub(crate) fn run(&mut self) {
        let until = self.plan.faults_until + audit::PROBATION_MAX + audit::RECOVERY + 20 * SECOND;
        while !self.is_over && self.violation().is_none() {
            let Some(event) = self.env.next(until) else { break };
            self.handle(event);
            self.check();
        }
    }

    pub(crate) fn violation(&self) -> Option<&String> {
        // Clients of a leader that lies are lied to; what must hold is that nobody follows it.
        let of_clients = (!self.env.oracle.has_liar).then_some(&self.env.checker.violations);
        let of_clients = of_clients.and_then(|violations| violations.first());
        let (judged, seen) = (&self.env.judge.violations, &self.env.history.violations);
        let of_transactions =
            judged.first().or_else(|| seen.first()).filter(|_| !self.tolerates_anomalies);
        self.env.oracle.violations.first().or(of_clients).or(of_transactions)
    }

    // ---- Events ----

    fn handle(&mut self, event: Event) {
        if let Some(host) = self.host_of(&event) {
            let resumes = self.env.paused[host];
            if resumes > self.env.now {
                self.env.at(resumes, event);
                return;
            }
        }
        match event {
            Event::Deliver { from, to, message } => self.deliver(from, to, message),
            Event::Stream { from, to, connection, message } => {
                if let Some(broker) = self.running(to) {
                    broker.0.handle_stream(broker.1, from, connection, message);
                }
            }
            Event::StreamBroken { at, connection } => {
                if let Some((broker, env)) = self.running(at) {
                    broker.handle_stream_broken(env, connection);
                }
            }
            Event::HoldEnds { at, broker, hold } => match at.checked_sub(FIRST_CONTROLLER) {
                Some(controller) => self.quorum.handle_hold_ended(&mut self.env, controller, hold),
                None => {
                    if let Some((broker, env)) = self.running(broker) {
                        broker.handle_hold_ended(env, hold);
                    }
                }
            },
            Event::StartBroker { broker } => self.brokers[broker].start(&mut self.env),
            Event::QuorumTick => self.quorum.handle_tick(&mut self.env),
            Event::CommitDone { controller, proposal } => {
                self.quorum.handle_commit_done(&mut self.env, controller, proposal);
            }
            Event::Learn { controller, upto } => self.quorum.handle_learn(controller, upto),
            Event::ClientTick { client } => {
                self.clients.handle_tick(&mut self.env, &self.brokers, client);
            }
            Event::CallTimeout { id } => {
                self.clients.handle_answer(&mut self.env, id, None, |_| None);
            }
            Event::Nemesis => self.disturb(),
            Event::CompactionFault => self.disturb_compaction(),
            Event::Balance => self.balance(),
            Event::Heal => self.heal(),
            Event::Audit => self.audit(),
            Event::Script(step) => self.script_step(step),
            Event::CoordinatorTick { .. }
            | Event::CoordinatorTimeout { .. }
            | Event::StartCoordinator { .. }
            | Event::Coordinated
            | Event::CoordinatorFault => self.handle_coordinated(event),
            Event::StartMember { .. } | Event::MemberTick { .. } | Event::MemberFault => {
                self.handle_grouped(event);
            }
            Event::TransactionTick | Event::ProducerFault => self.handle_transactional(&event),
            event => self.handle_own(event),
        }
    }

    /// What a broker's process has set itself.
    fn handle_own(&mut self, event: Event) {
        let (host, life) = match &event {
            Event::FlushDone { broker, life }
            | Event::Wake { broker, life, .. }
            | Event::Cut { broker, life, .. }
            | Event::CatchUp { broker, life, .. }
            | Event::AlterTimeout { broker, life, .. }
            | Event::Clean { broker, life }
            | Event::BrokerTick { broker, life } => (*broker, *life),
            _ => return,
        };
        let Some((broker, env)) = self.running(host) else { return };
        if broker.life != life {
            return;
        }
        match event {
            Event::FlushDone { .. } => broker.handle_flush_done(env),
            Event::Cut { partition, .. } => broker.handle_cut_due(env, partition),
            Event::CatchUp { partition, .. } => broker.handle_catch_up(env, partition),
            Event::Wake { partition, deadline, .. } => {
                broker.handle_wake(env, partition, deadline);
            }
            Event::AlterTimeout { partition, epoch, attempt, .. } => {
                broker.handle_alter_timeout(env, partition, (epoch, attempt));
            }
            Event::Clean { .. } => broker.handle_clean(env),
            _ => {
                Broker::ask_others(&mut self.brokers, host, &self.env);
                self.brokers[host].handle_tick(&mut self.env);
            }
        }
    }

    fn deliver(&mut self, from: Host, to: Host, message: Message) {
        if self.env.is_tracing && self.transactional.is_some() && message.is_call_or_answer() {
            self.env.note(|| format!("from {from} to {to}: {message:?}"));
        }
        if to >= FIRST_COORDINATOR {
            if let Some(message) = self.count_step(from, to, message) {
                self.deliver_to_coordinator((from, to), message);
            }
            return;
        }
        match message {
            Message::Ask { life, id, ask } if (FIRST_CONTROLLER..CLIENTS).contains(&to) => {
                let at = to - FIRST_CONTROLLER;
                self.quorum.handle_ask(&mut self.env, at, (from, life, id), ask);
            }
            Message::Told { life, id, told } => {
                if let Some((broker, env)) = self.running(to)
                    && broker.life == life
                {
                    broker.handle_told(env, id, told);
                }
            }
            Message::Entries { from, to: upto } => {
                let log = &self.quorum.log;
                let broker = self.brokers.get_mut(to).filter(|broker| broker.is_up);
                if let Some(broker) = broker {
                    broker.handle_entries(&mut self.env, log, from, upto);
                }
            }
            Message::Snapshot(image) => {
                if let Some((broker, env)) = self.running(to) {
                    broker.handle_snapshot(env, *image);
                }
            }
            Message::Call { id, .. } if self.env.is_too_late(id) => {}
            Message::Call { id, partition, call } => {
                if let Some((broker, env)) = self.running(to) {
                    broker.handle_call(env, (from, id), partition, call);
                }
            }
            Message::Answered { id, result } if to != CLIENTS => {
                if let Some((broker, env)) = self.running(to) {
                    broker.handle_verdict(env, id, result.verdict());
                }
            }
            Message::Answered { id, result } => {
                self.answer_transactional(id, &result);
                let image = &self.quorum.image;
                self.clients.handle_answer(&mut self.env, id, Some(result), |partition| {
                    image.partition_by_id(partition).map(|state| state.leader_epoch)
                });
            }
            Message::Coordinated { token, answer } => self.deliver_to_member(token, *answer),
            Message::Ask { .. } | Message::Coordinate { .. } | Message::Transact(_) => {}
        }
    }

    fn host_of(&self, event: &Event) -> Option<Host> {
        match event {
            Event::Deliver { to, .. } | Event::Stream { to, .. } => Some(*to),
            Event::StreamBroken { at, .. } | Event::HoldEnds { at, .. } => Some(*at),
            Event::FlushDone { broker, .. }
            | Event::Wake { broker, .. }
            | Event::Cut { broker, .. }
            | Event::CatchUp { broker, .. }
            | Event::AlterTimeout { broker, .. }
            | Event::Clean { broker, .. }
            | Event::BrokerTick { broker, .. } => Some(*broker),
            Event::CoordinatorTick { host, .. } | Event::CoordinatorTimeout { host, .. } => {
                Some(*host)
            }
            Event::CommitDone { controller, .. } | Event::Learn { controller, .. } => {
                Some(FIRST_CONTROLLER + controller)
            }
            _ => None,
        }
    }

    fn running(&mut self, host: Host) -> Option<(&mut Broker, &mut Env)> {
        let broker = self.brokers.get_mut(host).filter(|broker| broker.is_up)?;
        Some((broker, &mut self.env))
    }

    /// An operator's wish, to whoever is active.
    pub(crate) fn administer(&mut self, admin: Admin) {
        let Some(active) = self.quorum.newest_active() else { return };
        self.env.note(|| format!("operator: {admin:?}"));
        if let Admin::Unclean { topic, .. } = &admin
            && let Some(topic) = self.quorum.image.topic(topic)
        {
            let of_topic = topic.partitions.keys().map(|at| (topic.id, *at));
            self.env.oracle.commanded.extend(
                of_topic.map(|(topic_id, partition)| TopicIdPartition { topic_id, partition }),
            );
        }
        let message = Message::Ask { life: 0, id: 0, ask: Ask::Admin(admin) };
        self.env.send(CLIENTS, FIRST_CONTROLLER + active, message);
    }

    // ---- Checks after every event ----

    fn check(&mut self) {
        for (host, id, to) in std::mem::take(&mut self.env.oracle.commits) {
            self.check_commit(host, id, to);
            self.judge_transactions(host, id);
            self.check_candidates(id);
        }
        for id in std::mem::take(&mut self.env.oracle.changed) {
            self.check_candidates(id);
        }
        for replaced in std::mem::take(&mut self.env.oracle.replaced) {
            self.check_replaced(replaced);
        }
        if self.given_up != self.env.oracle.given_up {
            self.given_up = self.env.oracle.given_up;
            for id in self.partitions() {
                let kept_end = self.env.oracle.kept_ends.remove(&id);
                let end = kept_end.unwrap_or_else(|| self.env.oracle.true_end(id));
                self.env.checker.given_up(id, end);
                self.clients.go_back(id, end);
            }
        }
    }

    /// R11: whoever is replaced is not sure of its session any more.
    fn check_replaced(&mut self, session: (NodeId, BrokerEpoch)) {
        let mut brokers = self.brokers.iter().filter(|broker| broker.session() == Some(session));
        if brokers.any(|broker| broker.is_sure(&self.env)) {
            let (node, epoch) = session;
            let what = format!("node {node} is replaced while it is sure of its session {epoch}");
            self.env.oracle.violated("R11", || what);
        }
    }

    /// I5, I13: whom the leader waited for, and whether it is on their disks.
    fn check_commit(&mut self, host: Host, id: TopicIdPartition, to: Offset) {
        let Some(part) = self.brokers[host].parts.get(&id) else { return };
        let Role::Leader(leader) = part.replica.role() else { return };
        let Some(state) = self.quorum.image.partition_by_id(id) else { return };
        let maximal: Vec<NodeId> = leader.maximal_isr().collect();
        let known = leader.partition();
        if leader.epoch() == state.leader_epoch {
            let missing = state.isr.iter().find(|member| !maximal.contains(member));
            if let Some(missing) = missing {
                self.env.oracle.violated("I5", || {
                    format!("{id}: broker {host} commits {to} without {missing}: {maximal:?}")
                });
            }
        }
        if known.durability != Durability::Fsync || !known.unproven.is_empty() {
            return;
        }
        // One that was replaced hears late of what its members had; what it makes of it is held against the truth (I1, I3).
        if leader.epoch() != state.leader_epoch {
            return;
        }
        // Who was taken out of the assignment since has deleted what it had.
        let assigned = maximal.iter().filter(|member| state.replicas.contains(member));
        for member in assigned {
            let Some(at) = self.host_with_disk(*member) else { continue };
            let durable = self.disk_log(at, id).map_or(Offset::ZERO, DiskLog::durable_end);
            if durable < to && !self.nemesis.is_damaged(at) {
                self.env.oracle.violated("I13", || {
                    format!("{id}: {to} is committed, broker {at} has {durable} on its disk")
                });
            }
        }
    }

    /// I4: whoever may be elected has everything.
    fn check_candidates(&mut self, id: TopicIdPartition) {
        let Some(state) = self.quorum.image.partition_by_id(id) else { return };
        // After an unclean election the truth is what its leader has, once it has begun.
        if state.recovery == LeaderRecovery::Recovering {
            return;
        }
        let end = self.env.oracle.true_end(id);
        let members: Vec<_> = state.isr.iter().chain(&state.elr).copied().collect();
        for member in members {
            let Some(at) = self.host_with_disk(member) else { continue };
            let broker = &self.brokers[at];
            let registered = self.quorum.image.node(member).map(|node| node.broker_epoch);
            let is_running = broker.is_up && broker.session().map(|(_, epoch)| epoch) == registered;
            let Some(part) = broker.parts.get(&id).filter(|_| is_running) else { continue };
            let have = part.log.end();
            let is_complete = have >= end
                && !part.log.is_unfinished()
                && self.env.oracle.agrees_at_end(id, &part.log.disk);
            if !is_complete && !self.nemesis.is_damaged(at) && !self.env.oracle.has_liar {
                self.env.oracle.violated("I4", || {
                    format!("{id}: broker {at} may be elected with {have} of {end}")
                });
            }
        }
    }

    /// I16: what anybody knows of the metadata is what the committed log amounts to up to some entry.
    pub(crate) fn check_metadata(&mut self) {
        let of_brokers = self.brokers.iter().filter(|broker| broker.is_up).map(Broker::image);
        let images = of_brokers.chain(self.quorum.images());
        let foreign = images.filter(|image| !self.quorum.has_been(image));
        let foreign: Vec<_> = foreign.map(|image| image.position().index).collect();
        for index in foreign {
            self.env.oracle.violated("I16", || format!("an image of {index} that never was"));
        }
    }

    // ---- Looking at the cluster ----

    pub(crate) fn partitions(&self) -> Vec<TopicIdPartition> {
        let topics = self.quorum.image.topics();
        let ids = topics.flat_map(|topic| {
            let topic_id = topic.id;
            topic.partitions.keys().map(move |partition| (topic_id, *partition))
        });
        ids.map(|(topic_id, partition)| TopicIdPartition { topic_id, partition }).collect()
    }

    pub(crate) fn host_with_disk(&self, node: NodeId) -> Option<Host> {
        self.brokers.iter().position(|broker| broker.disk_node() == Some(node))
    }

    pub(crate) fn disk_log(&self, host: Host, id: TopicIdPartition) -> Option<&DiskLog> {
        let broker = &self.brokers[host];
        let running = broker.parts.get(&id).map(|part| &part.log.disk);
        running.or_else(|| broker.files(id))
    }
}

const _: () = assert!(BROKERS_MAX + CONTROLLERS < HOSTS);
