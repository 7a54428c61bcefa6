//! What must hold: always, when a group starts, and once the faults have ended and the copier has had its time.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_metadata_core::{HaltCause, Mirror, MirrorState};
use thalweg_mirror_core::round::Offsets;
use thalweg_types::{Offset, PartitionIndex, RETURN_GROUP, TopicPartition};

use crate::log::Log;
use crate::programs::{NIGHTLY, WORKER, position};
use crate::world::{INPUT, OUTPUT, Side, TABLE, TOPICS, World};

#[derive(Default)]
pub(crate) struct Judge {
    pub(crate) verdict: Option<String>,
    /// The topics whose two sides may contradict each other, because of a fault or of a loss that the operator has accepted.
    pub(crate) damaged: BTreeSet<&'static str>,
    /// The promoted topics that were written at the source since.
    pub(crate) astray: BTreeSet<&'static str>,
    pub(crate) has_compacted: bool,
    /// The groups that the operator has asked to move.
    pub(crate) handed_over: BTreeSet<&'static str>,
    /// The operator has returned to the source without this cluster, and has not asked for a way back since.
    pub(crate) has_returned: bool,
    pub(crate) has_reset: bool,
    /// How far each group has really come.
    reached: BTreeMap<&'static str, Offset>,
    /// By the worker's input offset, that of its last output before it.
    outputs: BTreeMap<Offset, Offset>,
}

impl Judge {
    pub(crate) fn fail(&mut self, what: String) {
        self.verdict.get_or_insert(what);
    }

    pub(crate) fn reached(&mut self, group: &'static str, offset: Offset) {
        self.reached.insert(group, offset);
    }

    pub(crate) fn worked(&mut self, input: Offset, output: Offset) {
        self.outputs.insert(input, output);
    }

    /// N6 promises nothing once the groups' topics have lost records.
    pub(crate) fn trusts_groups(&self) -> bool {
        self.damaged.iter().all(|name| *name == TABLE)
    }
}

impl World {
    /// N6: whenever an offset arrives, the outputs of all work before it are there for good. So a forced promotion may come at any time.
    pub(crate) fn judge_copied_offset(&mut self, side: Side, group: &str) {
        let Some(committed) = position(self, side, group).filter(|_| self.judge.trusts_groups())
        else {
            return;
        };
        let (offset, stable) =
            (committed.offset, self[side].topics.get(OUTPUT).map(|it| it.logs[0].bounds().stable));
        let output = self.judge.outputs.range(..=offset).next_back().filter(|_| group == WORKER);
        if let Some((_, output)) = output.filter(|(_, output)| Some(**output) >= stable) {
            self.judge.fail(format!(
                "N6: {side:?} has the input offset {offset}, but not its output {output}"
            ));
        }
    }

    /// N9: the source's own groups never change, and a group that may have moved here is not set back unasked.
    pub(crate) fn judge_commit(&mut self, side: Side, group: &str, offsets: &Offsets) {
        let present = position(self, side, group).map(|it| it.offset);
        let is_untouched = !self.judge.has_reset && self.all_mirrors(|it| it.epoch == 1);
        if side == Side::Source && group != RETURN_GROUP && !self.judge.handed_over.contains(group)
        {
            self.judge
                .fail(format!("N9: {group} was not handed over, but is changed at the source"));
        } else if group == NIGHTLY
            && is_untouched
            && offsets.values().any(|it| Some(it.offset) < present)
        {
            self.judge.fail(format!(
                "N6: {group} is set back here, although nothing shows that it has not moved"
            ));
        }
    }

    /// N8 and N9: the source loses only what was deleted here, what no group there is before, and nothing while a way back is missing.
    pub(crate) fn judge_deletion(&mut self, at: &TopicPartition, start: Offset) {
        let mut offsets = self[Side::Source].groups.values().filter_map(|it| it.offsets.get(at));
        let why = if offsets.any(|it| it.offset < start) {
            "a group would go on there"
        } else if start > self[Side::Here].first_log(at.topic.as_str()).bounds().start {
            "they were not deleted here"
        } else if self.is_way_back_torn() {
            "a topic has no way back"
        } else {
            return;
        };
        self.judge.fail(format!("N8: the source loses {at} before {start}, although {why}"));
    }

    /// Some promoted topics have a way back, and others have none.
    pub(crate) fn is_way_back_torn(&self) -> bool {
        !self.all_mirrors(|it| !it.writes_back) && !self.all_mirrors(Mirror::is_copied)
    }

    pub(crate) fn judge_write_back(&mut self) {
        if self.judge.has_returned {
            self.judge.fail("N8: the source is written after the return".to_owned());
        }
    }

    /// N7: every committed record of the source is here, and only once.
    pub(crate) fn judge_rescued(&self, name: &str) -> Result<(), String> {
        for (_, ours, theirs) in self.logs(name) {
            // A client's open transaction may still hide them from readers of committed records.
            let here = ours.uncommitted(Offset::ZERO);
            for (offset, record) in theirs.committed(theirs.bounds().start) {
                let count = here.values().filter(|it| **it == record).count();
                if count != 1 {
                    return Err(format!(
                        "N7: offset {offset} of {name} is here {count} times after a rescue"
                    ));
                }
            }
        }
        Ok(())
    }

    /// N6: a group goes on exactly where it has stopped.
    pub(crate) fn judge_start(&mut self, side: Side, group: &str) {
        let (found, reached) =
            (position(self, side, group), self.judge.reached.get(group).copied());
        if found.as_ref().is_some_and(|it| it.leader_epoch > self[side].epoch()) {
            self.judge.fail(format!("N6: {group} has a foreign leader epoch, so it reads nothing"));
        } else if self.judge.trusts_groups() && found.as_ref().map(|it| it.offset) != reached {
            self.judge.fail(format!(
                "N6: {group} had reached {reached:?}, and starts at {found:?} in {side:?}"
            ));
        }
    }

    /// Holds after every step.
    pub(crate) fn judge_always(&self) -> Result<(), String> {
        self.judge.verdict.clone().map_or(Ok(()), Err)?;
        for name in TOPICS.into_iter().filter(|name| !self.judge.damaged.contains(name)) {
            let Some(mirror) = self.mirror(name) else { continue };
            // The way back cannot tell a marker from a gap, so a long delay alone halts it.
            let may_be_stale = name == TABLE && !self.keeps_tombstones && (self.judge.has_compacted || mirror.writes_back)
                // The records that the source deleted too early may have included a marker.
                || self.logs(name).any(|(_, ours, theirs)| ours.bounds().end < theirs.bounds().start);
            if let Some((cause, halt)) =
                mirror.halts.iter().find(|(it, _)| **it != HaltCause::Stale || !may_be_stale)
            {
                return Err(format!(
                    "N2, N3 or N8: without a fault, {name} has halted as {cause}: {}",
                    halt.reason
                ));
            }
            if self.logs(name).any(|(_, ours, theirs)| ours.bounds().start > theirs.bounds().start)
            {
                return Err(format!("N4: {name} has lost records that the source still has"));
            }
        }
        Ok(())
    }

    /// N7 and N8: both sides have the same committed records, so the writers can change sides.
    pub(crate) fn judge_equal(&self, name: &str) -> Result<(), String> {
        let mirror = self.mirror(name).unwrap();
        for (index, ours, theirs) in self.logs(name).filter(|(index, ..)| !mirror.is_halted(*index))
        {
            let from = theirs.bounds().start.max(ours.bounds().start);
            let is_equal = match name {
                TABLE => ours.last_values() == theirs.last_values(),
                _ => {
                    let (here, there) = (ours.uncommitted(from), theirs.uncommitted(from));
                    ours.committed(from) == theirs.committed(from)
                        && there.iter().all(|(at, it)| here.get(at) == Some(it))
                }
            };
            let (ours, theirs) = (ours.bounds(), theirs.bounds());
            if !is_equal || (ours.stable, ours.end) != (theirs.stable, theirs.end) {
                return Err(format!(
                    "N1: {name}-{index} differs and has not halted: {ours:?} here, {theirs:?} at the source"
                ));
            }
        }
        Ok(())
    }

    /// Holds once nothing has been written, and nothing has failed, for a minute.
    pub(crate) fn judge_settled(&self) -> Result<(), String> {
        for name in TOPICS {
            let is_reported =
                self.problems.iter().any(|it| it.contains(name) && !it.contains(NIGHTLY));
            let is_late = self.late.get(&self[Side::Here].topics[name].id) > Some(&0);
            if self.judge.astray.contains(name) && !is_late {
                return Err(format!("N7: {name} was written at the source, and nobody says so"));
            }
            match self.mirror(name).unwrap() {
                mirror @ Mirror {
                    state: MirrorState::Mirroring | MirrorState::Draining, ..
                } => {
                    self.judge_equal(name)?;
                    let lags = |(index, ours, theirs): (_, &Log, &Log)| {
                        !mirror.is_halted(index) && ours.bounds().start < theirs.bounds().start
                    };
                    if self.logs(name).any(lags) && !mirror.keeps_history {
                        return Err(format!("N1: {name} has records that the source has deleted"));
                    }
                }
                Mirror { writes_back: true, .. } if !is_reported => self.judge_equal(name)?,
                Mirror { state: MirrorState::Demoted, halts, .. }
                    if halts.is_empty() && !is_reported =>
                {
                    return Err(format!("N4: {name} stays demoted in silence"));
                }
                _ => {}
            }
        }
        let [here, there] = [Side::Here, Side::Source]
            .map(|side| position(self, side, NIGHTLY).map(|it| it.offset));
        let must_be_named = here > there
            && self.judge.damaged.is_empty()
            && self.all_mirrors(Mirror::is_copied)
            && self.halted().is_empty();
        if must_be_named && !self.problems.iter().any(|it| it.contains(NIGHTLY)) {
            return Err("N9: a group has run on the wrong side, and nobody says so".to_owned());
        }
        let says = |text: &str| self.problems.iter().any(|it| it.contains(text));
        if self.is_way_back_torn() && !says("offsets are not copied") {
            return Err("N8: a topic has no way back, and nobody says so".to_owned());
        }
        let is_cut_off = self.mirror(INPUT).is_some_and(|it| {
            it.state == MirrorState::Promoted && it.writes_back && !it.halts.is_empty()
        });
        if is_cut_off && !says("group nightly reads input-0 at the source") {
            return Err("N8: a group starves at the source, and nobody says so".to_owned());
        }
        let has_cause = |it: &String| {
            it.contains("before they were")
                || (it.contains(NIGHTLY) && here > there)
                || (it.contains("has no way back") && self.is_way_back_torn())
                || (it.contains("gets no more records") && is_cut_off)
                || (it.contains("has halted") && !self.halted().is_empty())
        };
        match self.problems.iter().find(|it| !has_cause(it)) {
            Some(problem) if self.judge.damaged.is_empty() => {
                Err(format!("a problem without a cause: {problem}"))
            }
            _ => Ok(()),
        }
    }

    fn logs(&self, name: &str) -> impl Iterator<Item = (PartitionIndex, &Log, &Log)> {
        let [ours, theirs] = [Side::Here, Side::Source].map(|side| &self[side].topics[name].logs);
        (0..)
            .zip(ours.iter().zip(theirs))
            .map(|(index, (ours, theirs))| (PartitionIndex(index), ours, theirs))
    }
}
