//! Which id a new schema gets, and the ids that must never be given (E1).
//!
//! A restore or an unclean election can lose the newest schemas, while records and running producers still carry their ids. The log cannot
//! tell how far those ids went, so the next one is taken from far beyond them (ADR 42).

use crate::{Decision, Entry, Id, Refusal, State};

/// Exceeds the number of schemas that one restore or unclean election can lose.
const IDS_SKIPPED: i64 = 10_000;
/// Keeps a partition that has had very many leaders from using up the ids.
const EPOCHS_COUNTED_MAX: i32 = 1_000;
/// The start of 2026 in UTC, in seconds.
const CLOCK_ORIGIN: i64 = 1_767_225_600;
/// Caps the clock-based id, so that half of the ids remain even if the clock is far ahead.
const CLOCK_ID_MAX: i64 = 1 << 30;
/// A reservation cannot be undone, so a mistyped one must still leave ids to allocate.
const RESERVED_MAX: Id = 2_000_000_000;

/// A cluster's latest restore or unclean election, which may have removed entries from the log.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Loss {
    pub cluster: String,
    /// The leader epoch of an unclean election, or 0 for the restore that filled the cluster.
    pub epoch: i32,
}

impl State {
    /// A new id. If ids have not been skipped for `loss` yet, also the entry that records the skip.
    pub(crate) fn next_id(
        &self,
        loss: Option<&Loss>,
        unix_seconds: i64,
    ) -> Result<(Id, Option<Entry>), Refusal> {
        let (mut id_max, mut entry) = (self.id_max(), None);
        if let Some(loss) = loss.filter(|loss| self.losses().all(|known| known != *loss)) {
            // The log may also have lost an earlier skip. A later election has a higher epoch, and so skips further than that one did.
            let earlier = self.losses().filter(|it| it.cluster == loss.cluster && *it < loss);
            let (base, epoch) = match earlier.last() {
                Some(it) => (by_clock(unix_seconds).max(id_max.into()), it.epoch),
                None => (self.in_step_with_clock(unix_seconds), -1),
            };
            id_max = skipped(base, loss.epoch.saturating_sub(epoch).min(EPOCHS_COUNTED_MAX));
            entry = Some(Entry::Reserved { loss: Some(loss.clone()), id_max });
        }
        let id = id_max.checked_add(1).ok_or_else(|| Refusal::Full("no id is left".into()))?;
        Ok((id, entry))
    }

    /// No id up to `id_max` is given from now on, though an import may bring it. `None` skips as far as after a loss. The result is the
    /// highest id that is given or reserved.
    pub fn decide_reserve(
        &self,
        id_max: Option<Id>,
        unix_seconds: i64,
    ) -> Result<Decision<Id>, Refusal> {
        let id_max = id_max.unwrap_or_else(|| skipped(self.in_step_with_clock(unix_seconds), 1));
        match id_max {
            1.. if id_max <= self.id_max() => Ok(Decision::unchanged(self.id_max())),
            1..=RESERVED_MAX => Ok(Decision {
                entries: vec![Entry::Reserved { loss: None, id_max }],
                checks: Vec::new(),
                result: id_max,
            }),
            _ => Err(Refusal::NotPermitted(format!(
                "ids can be reserved from 1 to {RESERVED_MAX}, and not to {id_max}"
            ))),
        }
    }

    /// The clock, plus as many whole skips as it takes to reach the highest id. So two clusters that begin with the same log differ by the
    /// time between their skips, also if that log is ahead of the clock.
    fn in_step_with_clock(&self, unix_seconds: i64) -> i64 {
        let (clock, id_max) = (by_clock(unix_seconds), i64::from(self.id_max()));
        clock.max(id_max + (clock - id_max).rem_euclid(IDS_SKIPPED))
    }
}

/// The clock bounds the ids also where the log has lost everything, because a registry gives less than one id a second in the long run.
fn by_clock(unix_seconds: i64) -> i64 {
    unix_seconds.saturating_sub(CLOCK_ORIGIN).clamp(0, CLOCK_ID_MAX)
}

fn skipped(base: i64, steps: i32) -> Id {
    Id::try_from(base + IDS_SKIPPED * i64::from(steps)).unwrap_or(Id::MAX)
}
