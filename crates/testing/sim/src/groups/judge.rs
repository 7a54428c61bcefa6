//! Whether what coordinators tell members, and what is committed of it, is right (G1 to G4).
//!
//! Every commit carries the number of its call as metadata, so that a committed offset names the member that sent it, and what it claimed to be.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_coordinator_runtime::Token;
use thalweg_group_core::record::{CommittedOffset, OffsetKey};
use thalweg_group_core::request::{CommitOffsets, FetchOffsets};
use thalweg_group_core::response::{FetchedOffsets, TopicErrors};
use thalweg_group_core::{Record, Request, Response};
use thalweg_types::{ErrorCode, GroupId, Offset, TopicIdPartition};

use super::classic::read_share;
use super::member::Member;
use super::view::{View, read};
use super::{GroupCounts, PARTITIONS};
use crate::coordinators::Said;
use crate::env::Env;

#[derive(Debug, Default)]
pub(crate) struct Judge {
    view: View,
    /// Records looked at.
    upto: Offset,
    calls: BTreeMap<Token, Call>,
    /// The highest offset that anybody was told to be committed.
    told: BTreeMap<(GroupId, i32), i64>,
    /// Whom a generation's partition was given to.
    owners: BTreeMap<(GroupId, i32, i32), String>,
    /// Where the last commit was a late one.
    overtaken: BTreeSet<(GroupId, i32)>,
    /// What was committed when everything was healed.
    healed: BTreeMap<(GroupId, i32), i64>,
    pub(crate) counts: GroupCounts,
}

#[derive(Debug)]
struct Call {
    request: Request,
    /// Of a fetch: what had been told when it was asked, by partition.
    floors: BTreeMap<i32, i64>,
    is_stray: bool,
    state: State,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Asked,
    /// A commit that is in the log.
    Landed,
    /// Refused by the rules: it may never be in the log.
    Refused,
}

impl Judge {
    /// A member asks now. Returns the call as it is sent.
    pub(super) fn asked(
        &mut self,
        env: &mut Env,
        mut request: Request,
        is_stray: bool,
    ) -> (Token, Request) {
        let token = Token(env.fresh_id());
        let mut floors = BTreeMap::new();
        match &mut request {
            Request::CommitOffsets(commit) => {
                let partitions = commit.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
                partitions.for_each(|commit| commit.metadata = token.0.to_string().into());
            }
            Request::FetchOffsets(fetch) => {
                let of_group = self.told.iter().filter(|((group, _), _)| *group == fetch.group);
                floors.extend(of_group.map(|((_, partition), offset)| (*partition, *offset)));
            }
            _ => {}
        }
        let call = Call { request: request.clone(), floors, is_stray, state: State::Asked };
        self.calls.insert(token, call);
        (token, request)
    }

    // ---- The log ----

    /// Takes in what has been committed since.
    pub(crate) fn follow(&mut self, env: &mut Env, id: TopicIdPartition) {
        let end = env.oracle.true_end(id);
        while self.upto < end {
            let said = env.oracle.value_at(id, self.upto).and_then(|at| env.batches.said_at(at));
            let record = match said {
                Some(Said::Other(key, value)) => read(key, value.as_ref()),
                _ => None,
            };
            if let Some(record) = record {
                if env.is_tracing {
                    let at = self.upto;
                    env.note(|| format!("committed at {at}: {record:?}"));
                }
                self.landed(env, &record);
            }
            self.upto.0 += 1;
        }
    }

    fn landed(&mut self, env: &mut Env, record: &Record) {
        match record {
            Record::Offset(key, Some(value)) => {
                if let Err(what) = self.check_commit(key, value) {
                    env.oracle.violations.push(what);
                }
            }
            Record::Group(_, Some(_)) | Record::CurrentAssignment(_, Some(_)) => {
                self.counts.generations += 1;
            }
            _ => {}
        }
        let is_excused = self.excuse(record);
        match self.view.apply(record) {
            Err(_) if is_excused => self.go_back(record),
            Err(what) => env.oracle.violations.push(what),
            Ok(()) => {}
        }
    }

    /// A generation of which members heard, and which a coordinator took to its grave, is followed by the one before it once more. A commit of
    /// that one which was late is in time again: its own member's, who has overtaken itself. No coordinator can know. So such a commit may be
    /// behind, or the one after it.
    fn excuse(&mut self, record: &Record) -> bool {
        let Record::Offset(key, Some(value)) = record else { return false };
        let token = Token(value.metadata.parse().unwrap_or(0));
        let is_stray = self.calls.get(&token).is_some_and(|call| call.is_stray);
        let key = (key.group.clone(), key.partition.0);
        let was_stray =
            if is_stray { !self.overtaken.insert(key) } else { self.overtaken.remove(&key) };
        is_stray || was_stray
    }

    /// What was told before this record is void.
    fn go_back(&mut self, record: &Record) {
        let Record::Offset(key, Some(value)) = record else { return };
        self.told.insert((key.group.clone(), key.partition.0), value.offset.0);
        for call in self.calls.values_mut() {
            if let Request::FetchOffsets(fetch) = &call.request
                && fetch.group == key.group
                && let Some(floor) = call.floors.get_mut(&key.partition.0)
            {
                *floor = value.offset.0.min(*floor);
            }
        }
    }

    /// G2: the committer is in the group and has had the partition since the generation or epoch that it names. G4: it has sent that offset.
    fn check_commit(&mut self, key: &OffsetKey, value: &CommittedOffset) -> Result<(), String> {
        let (group, partition, offset) = (&key.group, key.partition, value.offset);
        let token = Token(value.metadata.parse().unwrap_or(0));
        let call = self.calls.get_mut(&token);
        let Some((Request::CommitOffsets(commit), state)) =
            call.map(|call| (&call.request, &mut call.state))
        else {
            return Err(format!("G4: {group} {partition}: {offset} is nobody's commit"));
        };
        let mut sent = commit.topics.iter().flat_map(|topic| &topic.partitions);
        if !sent.any(|sent| sent.partition == partition && sent.offset == offset) {
            return Err(format!("G4: {group} {partition}: {offset} is not what was sent"));
        }
        if *state == State::Refused {
            return Err(format!("I10: {group} {partition}: {offset} was refused: {commit:?}"));
        }
        *state = State::Landed;
        let since = self.view.given_in(group, &commit.member, partition.0);
        match self.view.place(group, &commit.member) {
            Some(place)
                if (since.unwrap_or(place.epoch)..=place.epoch)
                    .contains(&commit.generation_or_epoch)
                    && place.owns.contains(&partition.0) =>
            {
                Ok(())
            }
            place => Err(format!("G2: {group} {partition}: {place:?} commits {commit:?}")),
        }
    }

    // ---- What is told ----

    /// A coordinator lets an answer go.
    pub(crate) fn answered(
        &mut self,
        env: &mut Env,
        id: TopicIdPartition,
        token: Token,
        answer: &Response,
    ) {
        self.follow(env, id);
        let Some(call) = self.calls.get_mut(&token) else { return };
        let request = call.request.clone();
        let told = match (&request, answer) {
            (Request::CommitOffsets(commit), Response::CommitOffsets(errors)) => {
                self.judge_commit(token, commit, errors)
            }
            (Request::FetchOffsets(fetch), Response::FetchOffsets(fetched)) => {
                self.judge_fetch(token, fetch, fetched)
            }
            (Request::Sync(sync), Response::Sync(synced)) if synced.error == ErrorCode::None => {
                let by_heartbeat = self.view.has_by_heartbeat(&sync.group, &sync.member);
                let name = sync.instance.as_ref().map_or(sync.member.as_str(), |id| id.as_str());
                let share = read_share(&synced.assignment).unwrap_or_default();
                if by_heartbeat {
                    Ok(())
                } else {
                    self.judge_share(&sync.group, sync.generation.0, name, share)
                }
            }
            _ => Ok(()),
        };
        if let Err(what) = told {
            env.oracle.violations.push(what);
        }
    }

    /// G1: what is acknowledged is there, and stays: the log is followed to its end. What is refused is not.
    fn judge_commit(
        &mut self,
        token: Token,
        commit: &CommitOffsets,
        errors: &[TopicErrors],
    ) -> Result<(), String> {
        let Some(call) = self.calls.get_mut(&token) else { return Ok(()) };
        let mut errors = errors.iter().flat_map(|topic| &topic.partitions);
        let is_refused = errors.any(|(_, error)| *error != ErrorCode::None);
        let counts = &mut self.counts;
        if is_refused {
            (counts.refused, call.state) = match call.state {
                State::Landed => return Err(format!("I10: refused, and it is there: {commit:?}")),
                State::Asked | State::Refused => (counts.refused + 1, State::Refused),
            };
            counts.strays_refused += u64::from(call.is_stray);
            return Ok(());
        }
        counts.commits += 1;
        if call.state != State::Landed {
            return Err(format!("G1: acknowledged, and not there: {commit:?}"));
        }
        for done in commit.topics.iter().flat_map(|topic| &topic.partitions) {
            let told = self.told.entry((commit.group.clone(), done.partition.0)).or_default();
            *told = done.offset.0.max(*told);
        }
        Ok(())
    }

    /// G1, G4: nothing older than what was told before, and nothing that nobody has committed.
    fn judge_fetch(
        &mut self,
        token: Token,
        fetch: &FetchOffsets,
        fetched: &FetchedOffsets,
    ) -> Result<(), String> {
        let Some(call) = self.calls.get(&token) else { return Ok(()) };
        if fetched.error != ErrorCode::None {
            return Ok(());
        }
        for found in fetched.topics.iter().flat_map(|topic| &topic.partitions) {
            let (group, partition, offset) = (&fetch.group, found.partition.0, found.offset.0);
            let floor = call.floors.get(&partition).copied();
            if found.error != ErrorCode::None {
                continue;
            }
            if floor.is_some_and(|floor| offset < floor) {
                return Err(format!("G1: {group} {partition}: {offset} after {floor:?} was told"));
            }
            if offset >= 0 && !self.view.has_been_committed(group, partition, offset) {
                return Err(format!("G4: {group} {partition}: {offset} was never committed"));
            }
            let told = self.told.entry((group.clone(), partition)).or_insert(offset);
            *told = offset.max(*told);
        }
        self.counts.fetches += 1;
        Ok(())
    }

    /// G3, of a generation: what one is told to read, nobody else was.
    fn judge_share(
        &mut self,
        group: &GroupId,
        generation: i32,
        name: &str,
        share: impl IntoIterator<Item = i32>,
    ) -> Result<(), String> {
        for partition in share {
            let key = (group.clone(), generation, partition);
            let owner = self.owners.entry(key).or_insert_with(|| name.to_owned());
            if owner != name {
                return Err(format!(
                    "G3: {group} {partition} in {generation}: {owner} and {name} are told to"
                ));
            }
        }
        Ok(())
    }

    // ---- Members as they are ----

    /// G3, as members see it: of those that are in a group of the consumer protocol, no two read the same.
    pub(crate) fn judge_readers(&mut self, env: &mut Env, id: TopicIdPartition, all: &[Member]) {
        self.follow(env, id);
        let mut readers: BTreeMap<(&GroupId, i32), &Member> = BTreeMap::new();
        for member in all.iter().filter(|member| member.is_alive) {
            if !self.view.has_by_heartbeat(&member.group, &member.id) {
                continue;
            }
            for partition in member.reads.keys() {
                if let Some(other) = readers.insert((&member.group, *partition), member) {
                    env.oracle.violated("G3", || {
                        let (group, one, two) = (&member.group, &member.id, &other.id);
                        format!("{group}: {one} and {two} read {partition}")
                    });
                }
            }
        }
    }

    pub(crate) fn healed<'a>(&mut self, groups: impl Iterator<Item = &'a GroupId>) {
        for group in groups {
            for partition in 0..PARTITIONS {
                let committed = self.view.committed(group, partition).unwrap_or(0);
                self.healed.insert((group.clone(), partition), committed);
            }
        }
    }

    /// V6: what of everything that is to be read nobody has got on with since everything was healed.
    pub(crate) fn standing_still(&self) -> Option<String> {
        self.healed.iter().find_map(|((group, partition), before)| {
            let now = self.view.committed(group, *partition).unwrap_or(0);
            (now <= *before).then(|| format!("V6: {group} {partition} stands at {before}"))
        })
    }
}
