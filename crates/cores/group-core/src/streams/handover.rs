//! What tasks add to the steps of `membership/reconcile.rs`.
//!
//! An active task has one owner (G3). The members of one process share its state directory, so no two of them hold a task in any role (G7).
//! A task that changes its role within a member does so in one step. If the member closed it in between, it would lose the state that it
//! keeps in memory.

use thalweg_invariants::{Mutant, mutant};
use thalweg_types::MemberId;

use super::group::{Current, Group};
use super::{Role, Task, Tasks};
use crate::membership::{MemberState, Report, Set, Target};
use crate::record::StreamsRecord;
use crate::step::Step;

impl Group {
    /// Moves the member one step towards its target. Returns whether its assigned tasks changed.
    pub(super) fn reconcile(
        &mut self,
        id: &MemberId,
        report: &Report<'_, Tasks>,
        step: &mut Step<'_>,
    ) -> bool {
        let next = self.next_step(id, report);
        let is_changed = next.is_some_and(|next| self.move_to(id, next, step));
        self.members.note_step(id, report, self.assignment_epoch, step.now.moment);
        is_changed
    }

    fn next_step(&self, id: &MemberId, report: &Report<'_, Tasks>) -> Option<Current> {
        let member = self.members.get(id);
        let member = member.filter(|it| !it.current.is_reconciled_to(self.assignment_epoch))?;
        let mut wanted = self.targets.get(id).cloned().unwrap_or_default();
        // A standby task stays until the active one is free.
        let promoted = member.current.assigned.select(|held| is_superseded(held, &wanted));
        wanted.extend(promoted);
        let target = Target { epoch: self.assignment_epoch, items: &wanted };
        let mut next = member.next_step(&target, report, |it| self.is_taken(id, it), |_| true)?;
        next.assigned = next.assigned.select(|held| !is_superseded(held, &next.assigned));
        // An active task that is revoked becomes a standby task at once.
        next.assigned.extend(wanted.select(|held| is_superseded(held, &next.revoking)));
        (next != member.current).then_some(next)
    }

    /// A member that joins from another process gives up the tasks that the members of that process hold. It runs none of them yet.
    pub(super) fn drop_shared_tasks(&mut self, id: &MemberId, step: &mut Step<'_>) {
        let Some(current) = self.members.get(id).map(|member| &member.current) else { return };
        let assigned = current.assigned.select(|held| !self.is_taken(id, held));
        if assigned != current.assigned {
            let next = Current {
                state: MemberState::Unreleased,
                assigned,
                revoking: Tasks::new(),
                ..*current
            };
            self.move_to(id, next, step);
        }
    }

    /// Stores the member's next assignment. Returns whether its assigned tasks changed.
    pub(super) fn move_to(&mut self, id: &MemberId, next: Current, step: &mut Step<'_>) -> bool {
        let is_same = self.members.get(id).is_some_and(|it| it.current.assigned == next.assigned);
        self.emit(step, StreamsRecord::Current(id.clone(), Some(self.stored(id, next))));
        !is_same
    }

    /// Whether another member keeps this one from having the task in that role.
    fn is_taken(&self, id: &MemberId, (role, task): &(Role, Task)) -> bool {
        let process = |id| self.members.get(id).map(|member| &member.metadata.process);
        let mut others = self.holders.get(task).into_iter().flatten().filter(|it| it.1 != *id);
        others.any(|(theirs, other)| {
            (*role, *theirs) == (Role::Active, Role::Active) && !mutant!(Mutant::M121)
                || process(other) == process(id) && !mutant!(Mutant::M124)
        })
    }
}

/// Whether this is a standby task that is active in `tasks`.
fn is_superseded((role, task): &(Role, Task), tasks: &Tasks) -> bool {
    *role == Role::Standby && tasks.contains(&(Role::Active, task.clone()))
}

impl Set for Tasks {
    type Item = (Role, Task);

    fn items(&self) -> impl Iterator<Item = Self::Item> {
        self.iter().cloned()
    }

    fn has(&self, held: &Self::Item) -> bool {
        self.contains(held)
    }

    fn plus(&self, other: &Self) -> Self {
        self | other
    }

    fn covers(&self, held: &Self::Item) -> bool {
        self.contains(held) || is_superseded(held, self)
    }
}
