//! Loads the stored state at a start, and checks that it belongs to the log and the snapshot beside it.
//!
//! The state is rebuildable, so nothing that is wrong with it prevents a start (C9). But it is also a witness, because it records how much
//! of the log was on disk when it was written. A log that has less than that was lost or replaced.
//!
//! A state may be ahead of an intact log. An entry is applied once a majority has it, and this member's own flush may be slow:
//!
//! ```text
//! applied   1 2 3 4 5 6 7        A kill now leaves a log that ends at 5, 6 or 7. The leader sends the rest again.
//! flushed   1 2 3 4 5            A log that ends at 4 is refused.
//! ```
//!
//! The library would fill every gap by forgetting: it takes a log that ends before the state for one that a snapshot has overtaken, and an
//! absent snapshot for an empty one.

use std::path::Path;

use thalweg_invariants::{Mutant, mutant};

use super::QuorumOptions;
use crate::error::StartError;
use crate::kv::{self, Entries, GuardedKv, KvError, KvKind};
use crate::log::LogStore;
use crate::machine::StateMachine;
use crate::types::{LogId, end_of};

/// What a stored state is rebuilt from, and compared with.
pub(super) struct Truth<'a> {
    pub(super) dir: &'a Path,
    pub(super) log: &'a LogStore,
    pub(super) snapshot: Option<LogId>,
}

/// Loads the machine from the stored state. If that cannot be used, the machine starts empty, and snapshot and log bring it back.
pub(super) fn load(
    options: &QuorumOptions,
    truth: &Truth<'_>,
    machine: &mut impl StateMachine,
) -> Result<GuardedKv, StartError> {
    let (fs, dir) = (options.fs.as_ref(), options.dir.join("state"));
    let open = |kind| kv::open(kind, fs, &dir).and_then(GuardedKv::load);
    let cause = match open(options.kv) {
        Ok((kv, entries)) => {
            truth.check(kv.applied().last, kv.flushed_end())?;
            match truth.take_over(&kv, entries, machine) {
                Ok(()) => return Ok(kv),
                Err(cause) => cause,
            }
        }
        Err(error) => error.to_string(),
    };
    tracing::warn!(
        %cause, dir = %dir.display(),
        "the metadata state store cannot be used; rebuilding it from the snapshot and the Raft log"
    );
    // Before anything is moved: if the state was the only copy, an operator may yet make it readable.
    truth.check(None, 0)?;
    let reopened = kv::set_aside(fs, &dir).and_then(|()| open(options.kv));
    let (kv, entries) = reopened.or_else(|error: KvError| {
        tracing::error!(
            %error,
            "cannot make a new metadata state store; keeping the state in memory until the next restart"
        );
        open(KvKind::Memory)
    })?;
    machine.load(entries)?;
    Ok(kv)
}

impl Truth<'_> {
    /// The error says why the state must be rebuilt.
    fn take_over(
        &self,
        kv: &GuardedKv,
        entries: Entries,
        machine: &mut impl StateMachine,
    ) -> Result<(), String> {
        let (applied, log) = (kv.applied().last, self.log.extent());
        if end_of(applied) > self.end() {
            if self.snapshot >= log.purged {
                return Err(format!(
                    "the node ended after it had applied {}, when its log had only {}",
                    shown(applied),
                    shown(log.last)
                ));
            }
            // The snapshot is gone, so this is the only copy. The library purges the log up to it, and then takes a new snapshot.
            kv.flush().map_err(|error| error.to_string())?;
        }
        machine.load(entries).map_err(|error| error.to_string())
    }

    /// Refuses a combination of log, snapshot and state that this member cannot have produced. Releases up to 0.5.0 stored no
    /// `flushed_end`, so with their state only the vote and the entries that the log has can show a loss.
    fn check(&self, applied: Option<LogId>, flushed_end: u64) -> Result<(), StartError> {
        let log = self.log.extent();
        let reached = applied.max(self.snapshot);
        if let Some(purged) = log.purged
            && reached < Some(purged)
        {
            let found = format!(
                "snapshot up to {}, stored state up to {}",
                shown(self.snapshot),
                shown(applied)
            );
            return Err(StartError::StateLost {
                dir: self.dir.to_owned(),
                purged: purged.index,
                found,
            });
        }
        let Some(reached) = reached else { return Ok(()) };
        let needed_end = if mutant!(Mutant::M105) { end_of(applied) } else { flushed_end };
        let logged = applied.and_then(|applied| self.log.log_id_at(applied.index));
        let found = if needed_end > self.end() {
            format!("ends at {}, although it had flushed index {}", shown(log.last), needed_end - 1)
        } else if log.vote.is_none_or(|vote| vote.leader_id < reached.leader_id) {
            // A vote for a leader is flushed before any of its entries is taken.
            format!("has no vote of term {}", reached.leader_id.term)
        } else if logged.is_some() && logged != applied {
            format!("has another entry at {}", shown(logged))
        } else {
            return Ok(());
        };
        Err(StartError::LogLost { dir: self.dir.to_owned(), applied: reached.index, found })
    }

    /// A snapshot may be ahead of the log too, when a crash came before the purge of what it covers.
    fn end(&self) -> u64 {
        end_of(self.log.extent().last).max(end_of(self.snapshot))
    }
}

fn shown(id: Option<LogId>) -> String {
    id.map_or_else(|| "nothing".to_owned(), |id| format!("index {}", id.index))
}

#[cfg(test)]
mod tests;
