//! `finish`: takes a client's writes, and commits them with the offsets of their records (ADR 79).

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_proto::consumer::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::ErrorCode;
use thalweg_types::access::Operation;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::SubscribeSession;
use super::committing::COMMIT_PAUSE;
use crate::consumer::subscribe::commits::{Commit, Ended, passes};
use crate::consumer::subscribe::finishes::{Finish, Finishes};
use crate::consumer::subscribe::slots::Standing;
use crate::convert::{self, Name};
use crate::groups::offsets::GroupOffset;
use crate::producer::own::{OwnProducer, Write};

const TOPICS_MAX: usize = 1_000;

/// The part of a session that exists from its first `finish` on.
pub(super) struct Finishing {
    pub(super) finishes: Finishes,
    pub(super) producer: Arc<Mutex<OwnProducer>>,
    /// Set when a transaction may have something new to take.
    pub(super) due_at: Option<Instant>,
    began_at: Option<Instant>,
    failing_since: Option<Instant>,
    /// A transaction may have been committed without this session knowing it. Any further commit
    /// could repeat its writes, or set its offsets back.
    pub(super) is_in_doubt: bool,
}

impl SubscribeSession {
    pub(super) fn finish(
        &mut self,
        proto::Finish { records, writes }: proto::Finish,
    ) -> Result<(), Error> {
        if self.options.transactional_commits {
            return Err(Error::invalid_request("finish cannot be used with transactional_commits"));
        }
        if records.is_empty() {
            return Err(Error::invalid_request("finish needs the records that it finishes"));
        }
        let mut records = self.records("finish", records)?;
        records.sort_unstable();
        records.dedup();
        let writes = self.writes(writes).map_err(|error| refusal(&records, error))?;
        if !self.are_held(&records)? {
            return Ok(());
        }
        if !writes.is_empty() {
            let finishing = self.finishing();
            if finishing.finishes.is_short() {
                let message = "the gateway is busy: it has no memory for more writes that wait for \
                               unfinished records; subscribe again";
                return Err(Error::new(ErrorCode::ThrottlingQuotaExceeded, message).not_applied());
            }
            finishing.finishes.add(Finish::new(records.clone(), writes));
        }
        self.note_finished(records)
    }

    /// What needs no leader is checked at once. The rest is found out by the transaction.
    fn writes(&self, writes: Vec<proto::TopicWrites>) -> Result<Vec<Write>, Error> {
        convert::at_most("the number of writes", writes.len(), TOPICS_MAX)?;
        let mut writes: Vec<_> = writes.into_iter().map(Write::new).collect::<Result<_, _>>()?;
        writes.retain(|write| !write.is_empty());
        let rights = self.rights()?;
        for Write { topic, .. } in &writes {
            rights.check(Operation::Write.on_topic(topic.as_str()))?;
        }
        Ok(writes)
    }

    /// `false` for a finish that comes after the member has lost its records.
    fn are_held(&self, records: &[(Name, i64)]) -> Result<bool, Error> {
        let mut held_count = 0;
        for (name, offset) in records {
            match self.standing(name, *offset) {
                Standing::Held => held_count += 1,
                Standing::Lost => {}
                Standing::Other => {
                    return Err(Error::invalid_request(format!(
                        "finish names offset {offset} of {}-{}, but that record is finished \
                         already, or this stream has not sent it",
                        convert::shown(&name.0),
                        name.1
                    )));
                }
            }
        }
        if held_count > 0 && held_count < records.len() {
            return Err(torn());
        }
        Ok(held_count > 0)
    }

    fn finishing(&mut self) -> &mut Finishing {
        self.finishing.get_or_insert_with(|| {
            let (shared, caller) = (Arc::clone(&self.shared), &self.options.client.caller);
            let memory = shared.budgets.read_ahead.share(&caller.identity.principal);
            let member = self.membership.member.borrow().member_id.clone();
            let producer =
                OwnProducer::new(shared, Arc::clone(caller), &self.options.group, &member);
            Finishing {
                finishes: Finishes::new(memory),
                producer: Arc::new(Mutex::new(producer)),
                due_at: None,
                began_at: None,
                failing_since: None,
                is_in_doubt: false,
            }
        })
    }

    pub(super) fn finishes(&self) -> Option<&Finishes> {
        self.finishing.as_ref().map(|it| &it.finishes).filter(|it| !it.is_empty())
    }

    /// Call it when records have been finished.
    pub(super) fn plan_transaction(&mut self) {
        let Some(finishing) = self.finishing.as_mut().filter(|it| !it.finishes.is_empty()) else {
            return;
        };
        // A client that waits for the transaction must not wait for the interval too.
        let finishes = &finishing.finishes;
        let is_awaited = finishes.is_full()
            || (finishes.holds_back() || self.ending.is_some()) && !self.slots.is_waiting();
        let after_pause = finishing.began_at.map(|at| at + self.options.finish_interval);
        let due_at = after_pause.filter(|_| !is_awaited).unwrap_or_else(Instant::now);
        if finishing.failing_since.is_none() || finishing.due_at.is_none() {
            finishing.due_at = Some(due_at);
        }
    }

    /// Drops the writes for partitions that the member is losing.
    pub(super) fn abandon_finishes(
        &mut self,
        is_lost: impl Fn(&Name) -> bool,
    ) -> Result<(), Error> {
        let Some(finishing) = &mut self.finishing else { return Ok(()) };
        if finishing.finishes.abandon(is_lost) {
            finishing.is_in_doubt = true;
            return Err(torn());
        }
        self.plan_transaction();
        Ok(())
    }

    /// The finishes that go with the next commit. Sets the positions of their partitions.
    pub(super) fn cut_finishes(
        &mut self,
        positions: &mut BTreeMap<Name, GroupOffset>,
    ) -> Vec<Arc<Finish>> {
        let Some(finishing) = &mut self.finishing else { return Vec::new() };
        let end = |name: &Name| (name.clone(), self.slots.acknowledged(name));
        let mut ends = finishing.finishes.partitions().into_iter().map(end).collect();
        let taken = finishing.finishes.cut(&mut ends);
        for (name, end) in ends {
            match self.slots.to_commit_at(&name, end) {
                Some(position) => positions.insert(name, position),
                None => positions.remove(&name),
            };
        }
        finishing.due_at = None;
        if !taken.is_empty() {
            finishing.began_at = Some(Instant::now());
        }
        taken
    }

    /// Fails if the writes can never be committed.
    pub(super) fn end_transaction(&mut self, commit: &Commit, ended: &Ended) -> Result<(), Error> {
        let Some(finishing) = self.finishing.as_mut().filter(|_| !commit.finishes.is_empty())
        else {
            return Ok(());
        };
        let (now, finishes) = (Instant::now(), &mut finishing.finishes);
        finishing.is_in_doubt = false;
        match ended {
            Ended::Answered(results) => match results.values().find_map(|it| it.as_ref().err()) {
                None => {
                    finishes.remove(&commit.finishes);
                    finishing.failing_since = None;
                    self.plan_transaction();
                }
                Some(error) => {
                    let since = *finishing.failing_since.get_or_insert(now);
                    if !passes(error) || now >= since + self.options.idle_wait {
                        return Err(error.clone());
                    }
                    tracing::debug!(group = self.options.group, %error, "subscriber's transaction was aborted");
                    finishing.due_at = Some(now + COMMIT_PAUSE);
                }
            },
            // The finishes before the guilty one are still committed, so that the group stops there.
            Ended::Refused(error) => {
                finishes.count_max = commit.finishes.len() / 2;
                finishing.due_at = Some(now);
                if self.cut_finishes(&mut BTreeMap::new()).is_empty() {
                    let records = commit.finishes.iter().flat_map(|it| it.records.iter().cloned());
                    return Err(refusal(&Vec::from_iter(records), error.clone()));
                }
                self.finishing().due_at = Some(now);
            }
        }
        Ok(())
    }
}

/// Names the records whose writes are refused. Sending them again would not help.
fn refusal(records: &[(Name, i64)], error: Error) -> Error {
    let Some((((topic, partition), offset), others)) = records.split_first() else { return error };
    let others = match others.len() {
        0 => String::new(),
        count => format!(" and {count} other records"),
    };
    let message = format!(
        "the writes for offset {offset} of {}-{partition}{others} are refused, and nothing is \
         committed from there on: {}",
        convert::shown(topic),
        error.message
    );
    let (record_errors, stored_records) = Default::default();
    Error { message, retriable: false, record_errors, stored_records, ..error }.not_applied()
}

fn torn() -> Error {
    let message = "the member has lost some of the records of one finish, so its writes are \
                   dropped; subscribe again";
    Error::new(ErrorCode::BrokerNotAvailable, message).not_applied()
}
