//! All groups of one partition: dispatches requests and deadlines to them.

mod any;
mod calls;
mod cleanup;
mod first_uses;
mod orphans;
mod resets;
mod table;

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_types::{ErrorCode, GroupId, Moment};

use crate::alarms::Alarms;
use crate::classic;
use crate::config::GroupConfig;
use crate::offsets::Offsets;
use crate::record::{Record, StreamsRecord};
use crate::request::{GroupCall, Request};
use crate::response::Response;
use crate::step::Step;
use crate::topics::Topics;
use crate::{Effects, Now, Token};
pub(crate) use any::AnyGroup;
use cleanup::Cleanup;
use orphans::Orphans;
use table::GroupTable;

/// The groups and offsets of one partition of `__consumer_offsets`.
#[derive(Debug)]
pub struct Groups {
    config: Arc<GroupConfig>,
    pub(crate) groups: GroupTable,
    pub(crate) offsets: Offsets,
    alarms: Alarms,
    /// Requests that are not answered yet, each with its group.
    waiting: BTreeMap<Token, GroupId>,
    cleanup: Cleanup,
    orphans: Orphans,
    resets: resets::Resets,
    /// The number of rebalances since this core was created.
    rebalances: u64,
}

/// Counts for metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counts {
    /// Groups that have members or had some; those that only commit offsets do not count.
    pub groups: usize,
    pub members: usize,
    pub offsets: usize,
    /// Offsets of transactions that have not ended.
    pub pending_offsets: usize,
    /// Generations begun by members and target assignments computed since this core was loaded.
    pub rebalances: u64,
}

impl Groups {
    pub fn new(config: GroupConfig) -> Self {
        Self {
            config: Arc::new(config),
            groups: GroupTable::default(),
            offsets: Offsets::default(),
            alarms: Alarms::default(),
            waiting: BTreeMap::new(),
            cleanup: Cleanup::default(),
            orphans: Orphans::default(),
            resets: resets::Resets::default(),
            rebalances: 0,
        }
    }

    // ---- Inputs ----

    /// Applies a stored record. Records must come in log order.
    pub fn replay(&mut self, record: Record) {
        match record {
            Record::Offset(key, value) => self.offsets.apply(key, value),
            Record::PendingOffset(key, value) => self.offsets.replay_pending(key, value),
            Record::MarkerAuthor(producer_id, value) => {
                self.offsets.replay_author(producer_id, value)
            }
            Record::FirstUse(id, topic_id, value) => {
                self.offsets.first_uses.apply(id, topic_id, value)
            }
            Record::Group(id, Some(stored)) => {
                let group = classic::Group::from_stored(id.clone(), stored);
                self.groups.insert(id, AnyGroup::Classic(group));
            }
            Record::Group(id, None) => {
                if let Some(AnyGroup::Classic(_)) = self.groups.get(&id) {
                    self.groups.remove(&id);
                }
            }
            Record::Share(id, record) => self.replay_share(id, record),
            Record::Streams(id, record) => self.replay_streams(id, &record),
            record => self.replay_consumer(&record),
        }
    }

    /// Ends the replay and starts the members' sessions.
    pub fn start(&mut self, topics: &dyn Topics, now: Now) -> Effects {
        let config = Arc::clone(&self.config);
        let mut step = Step::new(&config, topics, now);
        let alarms = &mut self.alarms;
        self.groups.for_each_mut(|id, group| {
            group.start(&mut step);
            alarms.set(id, group.next_deadline());
        });
        self.orphans.start(now.moment);
        self.find_orphans(&mut step);
        self.offsets.find_deleted_topics(&mut step);
        self.cleanup.start(&step);
        self.finish(step)
    }

    /// Decides a call. Its answer is in these effects or, if it has to wait for other members, in later ones.
    pub fn handle(&mut self, call: GroupCall, topics: &dyn Topics, now: Now) -> Effects {
        let config = Arc::clone(&self.config);
        let mut step = Step::new(&config, topics, now);
        let token = call.token;
        let group = call.request.group().cloned();
        let claimed = call.client.claimed_id();
        self.offsets.notice_renames(&step);
        if let Some(group) = &group {
            self.offsets.follow_renames_in(&mut step, group);
        }
        self.dispatch(&mut step, call);
        if let Some(group) = group {
            claimed.iter().for_each(|member| self.orphans.note_call(&group, member, &step));
            self.remove_orphans(&group, &mut step);
            self.settle(&group);
            if step.effects.answers.iter().all(|(answered, _)| *answered != token) {
                self.waiting.insert(token, group);
            }
        }
        self.finish(step)
    }

    /// Call this at [`next_deadline`](Self::next_deadline). Calling it at another time is harmless.
    pub fn handle_deadline(&mut self, topics: &dyn Topics, now: Now) -> Effects {
        let config = Arc::clone(&self.config);
        let mut step = Step::new(&config, topics, now);
        while let Some(id) = self.alarms.take_due(now.moment) {
            if let Some(group) = self.groups.get_mut(&id) {
                group.handle_deadline(&mut step);
            }
            self.remove_orphans(&id, &mut step);
            self.downgrade_if_classic(&id, &mut step);
            self.settle(&id);
        }
        self.clean_up(&mut step);
        self.finish(step)
    }

    /// When to call [`handle_deadline`](Self::handle_deadline). Any input may change it.
    pub fn next_deadline(&self) -> Option<Moment> {
        self.alarms.next().into_iter().chain(self.cleanup.next_at()).min()
    }

    /// Topics were created, grown, deleted or restored, a node's registration has ended, or a feature level has risen.
    pub fn handle_metadata(&mut self, topics: &dyn Topics, now: Now) -> Effects {
        let config = Arc::clone(&self.config);
        let mut step = Step::new(&config, topics, now);
        self.groups.for_each_mut(|_, group| group.metadata_changed());
        self.find_orphans(&mut step);
        self.offsets.find_deleted_topics(&mut step);
        self.purge(&mut step);
        self.cleanup.notice_level(&step);
        self.finish(step)
    }

    /// The caller has stopped waiting for this answer. Any effects follow at the next deadline.
    pub fn cancel(&mut self, token: Token) {
        let Some(id) = self.waiting.remove(&token) else { return };
        if let Some(group) = self.groups.get_mut(&id) {
            group.cancel(token);
        }
        self.settle(&id);
    }

    // ---- Accessors ----

    /// Visits every group, so do not call it for each request.
    pub fn counts(&self) -> Counts {
        Counts {
            groups: self.groups.len(),
            members: self.groups.member_count(),
            offsets: self.offsets.count(),
            pending_offsets: self.offsets.pending_count(),
            rebalances: self.rebalances,
        }
    }

    // ---- Helpers ----

    fn dispatch(&mut self, step: &mut Step<'_>, call: GroupCall) {
        let GroupCall { token, client, fresh, request } = call;
        let response = match request {
            Request::Join(join) => {
                return self.join(step, classic::Joining { token, client, fresh, join });
            }
            Request::Sync(sync) => return self.sync(step, token, sync),
            Request::Heartbeat(heartbeat) => Response::Heartbeat(self.heartbeat(step, &heartbeat)),
            Request::Leave(leave) => Response::Leave(self.leave(step, &leave)),
            Request::CommitOffsets(commit) => Response::CommitOffsets(self.commit(step, &commit)),
            Request::CommitInTransaction(commit) => {
                Response::CommitInTransaction(self.commit_in_transaction(step, token, &commit))
            }
            Request::WriteMarker(marker) => Response::WriteMarker(
                self.offsets.write_marker(step, &marker).err().unwrap_or(ErrorCode::None),
            ),
            Request::FetchOffsets(fetch) => Response::FetchOffsets(self.fetch(step, &fetch)),
            Request::DeleteOffsets(delete) => {
                Response::DeleteOffsets(self.delete_offsets(step, &delete))
            }
            Request::ListGroups(list) => Response::ListGroups(self.list(&list)),
            Request::DescribeGroups(groups) => {
                Response::DescribeGroups(self.describe(step, &groups))
            }
            Request::DeleteGroups(groups) => Response::DeleteGroups(self.delete(step, groups)),
            Request::ConsumerHeartbeat(heartbeat) => Response::ConsumerHeartbeat(
                self.consumer_heartbeat(&heartbeat, &client, fresh, step),
            ),
            Request::ShareDescribe(groups) => {
                Response::ShareDescribe(self.share_describe(&groups, step))
            }
            Request::Share(id, request) => {
                Response::Share(self.share_call(&id, request, &client, fresh, step))
            }
            Request::ConsumerDescribe(groups) => {
                Response::ConsumerDescribe(self.consumer_describe(&groups, step))
            }
            Request::StreamsHeartbeat(heartbeat) => {
                Response::StreamsHeartbeat(self.streams_heartbeat(&heartbeat, &client, step))
            }
            Request::StreamsDescribe(groups) => {
                Response::StreamsDescribe(self.streams_describe(&groups, step))
            }
        };
        step.answer(token, response);
    }

    /// Call after any change to a group. Updates its alarm, and drops the group if it has no state worth keeping.
    fn settle(&mut self, id: &GroupId) {
        let next = match self.groups.get(id) {
            Some(group) if group.is_forgettable() => {
                self.groups.remove(id);
                None
            }
            group => group.and_then(AnyGroup::next_deadline),
        };
        self.alarms.set(id, next.into_iter().chain(self.orphans.next_deadline(id)).min());
    }

    fn finish(&mut self, mut step: Step<'_>) -> Effects {
        self.note_first_uses(&mut step);
        for (token, _) in &step.effects.answers {
            self.waiting.remove(token);
        }
        let is_target = |record: &&Record| {
            matches!(
                record,
                Record::TargetEpoch(_, Some(_))
                    | Record::Streams(_, StreamsRecord::TargetEpoch(Some(_)))
            )
        };
        let targets = step.effects.records.iter().filter(is_target).count();
        self.rebalances += step.generations + targets as u64;
        step.effects
    }
}
