//! The sticky assignor: an even share of the tasks for each member, and within that, each task where its state is.
//!
//! The numbers of active tasks differ by at most one between members, and the members with one more are spread over the processes. Within
//! those shares, a task goes to the first of these that has room:
//!
//! 1. the member whose target had it, and then one that still runs it;
//! 2. a member that has it as a standby task;
//! 3. another member of their processes, which shares their state directory;
//! 4. a member of the process that reports the most state of it on disk;
//! 5. the member with the fewest tasks.
//!
//! Tasks with state then get their standby tasks, each in another process. Their order of preference is the same, after the rack-aware tags.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Config, Pairs, Role, Task, TaskOffsets, Tasks};

/// What the assignor knows of a member.
pub(super) struct Candidate<'a> {
    pub(super) process: &'a str,
    pub(super) tags: &'a Pairs,
    pub(super) target: &'a Tasks,
    pub(super) held: Tasks,
    pub(super) offsets: &'a TaskOffsets,
}

/// Why a member is a good place for a task, the best reason first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    Target,
    Running,
    StandbyTarget,
    Standby,
    OnDisk(Reverse<i64>),
}

/// A task, with the members that have its state and those that it has been given to. Members are known by their index.
struct Job {
    task: Task,
    has_state: bool,
    claims: Vec<(Claim, usize)>,
    /// The active member first.
    placed: Vec<usize>,
}

/// The tasks given to each member so far.
struct Loads {
    of_members: Vec<usize>,
    /// The members by their load. Among equals, the first members of all processes come before the second ones.
    ascending: BTreeSet<(usize, usize, usize)>,
    /// For each member, its process and its place among that process's members.
    places: Vec<(usize, usize)>,
    /// The members of each process.
    processes: Vec<Vec<usize>>,
}

/// The targets, in the order of `members`. `work` has each subtopology with its number of tasks, and whether they have state.
pub(super) fn assign<'a>(
    members: &[Candidate<'_>],
    work: impl Iterator<Item = (&'a Arc<str>, i32, bool)>,
    config: &Config,
) -> Vec<Tasks> {
    let mut targets = vec![Tasks::new(); members.len()];
    if members.is_empty() {
        return targets;
    }
    let (mut jobs, mut loads) = (jobs(members, work), Loads::new(members));
    place_active(&mut jobs, &mut loads, members);
    place_standby(&mut jobs, &mut loads, members, config);
    for job in jobs {
        for (copy, member) in job.placed.into_iter().enumerate() {
            let role = if copy == 0 { Role::Active } else { Role::Standby };
            targets[member].insert((role, job.task.clone()));
        }
    }
    targets
}

/// All tasks, in ascending order.
fn jobs<'a>(
    members: &[Candidate<'_>],
    work: impl Iterator<Item = (&'a Arc<str>, i32, bool)>,
) -> Vec<Job> {
    let mut claims: BTreeMap<&Task, Vec<(Claim, usize)>> = BTreeMap::new();
    for (at, member) in members.iter().enumerate() {
        let mut add = |task, claim| claims.entry(task).or_default().push((claim, at));
        for (role, task) in member.target {
            add(task, if *role == Role::Active { Claim::Target } else { Claim::StandbyTarget });
        }
        for (role, task) in member.held.difference(member.target) {
            add(task, if *role == Role::Active { Claim::Running } else { Claim::Standby });
        }
        member.offsets.iter().for_each(|(task, offset)| add(task, Claim::OnDisk(Reverse(*offset))));
    }
    let mut jobs = Vec::new();
    for (subtopology, count, has_state) in work {
        for task in (0..count).map(|partition| Task::new(subtopology, partition)) {
            let mut claims = claims.get(&task).cloned().unwrap_or_default();
            claims.sort_unstable();
            jobs.push(Job { task, has_state, claims, placed: Vec::new() });
        }
    }
    jobs
}

fn place_active(jobs: &mut [Job], loads: &mut Loads, members: &[Candidate<'_>]) {
    let (share, extra) = (jobs.len() / members.len(), jobs.len() % members.len());
    let mut extras_left = extra;
    let extras_of = |threads: &Vec<usize>| (extra * threads.len()).div_ceil(members.len());
    let mut extras_by_process = Vec::from_iter(loads.processes.iter().map(extras_of));
    let mut try_place = |job: &mut Job, member: usize, loads: &mut Loads| {
        let (load, extras) =
            (loads.of_members[member], &mut extras_by_process[loads.places[member].0]);
        if load == share && extras_left > 0 && *extras > 0 {
            (extras_left, *extras) = (extras_left - 1, *extras - 1);
        } else if load >= share {
            return false;
        }
        loads.place(job, member);
        true
    };

    // A member with too many tasks keeps some of each subtopology, and gives up those whose state a member with too few has.
    let active =
        |member: &Candidate<'_>| member.target.iter().filter(|it| it.0 == Role::Active).count();
    let is_short =
        |threads: &Vec<usize>| threads.iter().any(|at| active(&members[*at]) < share.max(1));
    let is_short = Vec::from_iter(loads.processes.iter().map(is_short));
    let is_wanted = |job: &Job| {
        job.claims
            .iter()
            .any(|(claim, at)| *claim != Claim::Target && is_short[loads.places[*at].0])
    };
    let mut order = Vec::from_iter(0..jobs.len());
    order.sort_by_cached_key(|at| (is_wanted(&jobs[*at]), jobs[*at].task.partition));
    for worst in [Some(Claim::Target), Some(Claim::Running), Some(Claim::Standby), None] {
        for at in &order {
            let job = &mut jobs[*at];
            let claims = if job.placed.is_empty() { job.claims.clone() } else { Vec::new() };
            claims.into_iter().any(|(claim, member)| match worst {
                Some(worst) => claim <= worst && try_place(job, member, loads),
                None => loads.beside(member).into_iter().any(|other| try_place(job, other, loads)),
            });
        }
    }

    // In turns, so that each subtopology is spread evenly. A member that has no room now never gets any.
    let mut open = loads.ascending.clone();
    for job in jobs.iter_mut().filter(|job| job.placed.is_empty()) {
        while let Some((load, place, member)) = open.pop_first() {
            if try_place(job, member, loads) {
                open.insert((load + 1, place, member));
                break;
            }
        }
    }
}

fn place_standby(jobs: &mut [Job], loads: &mut Loads, members: &[Candidate<'_>], config: &Config) {
    let replicas = config.standby_replicas.min(loads.processes.len() - 1);
    let copies = jobs.len() + replicas * jobs.iter().filter(|job| job.has_state).count();
    let share = copies.div_ceil(members.len());
    let tags = &config.rack_aware_tags;
    // The number of tags in which a member equals one that has the task already. `None` if its process has the task.
    let likeness = |job: &Job, member: usize, loads: &Loads| {
        let is_beside = |other: &usize| loads.places[*other].0 == loads.places[member].0;
        let is_shared = |tag: &&Arc<str>| {
            job.placed
                .iter()
                .any(|other| members[*other].tags.get(*tag) == members[member].tags.get(*tag))
        };
        (!job.placed.iter().any(is_beside)).then(|| tags.iter().filter(is_shared).count())
    };
    // Of the members that are least like the others, the one with the fewest tasks.
    let best = |job: &Job, loads: &Loads| {
        let mut best: Option<(usize, usize)> = None;
        for (_, _, member) in &loads.ascending {
            match likeness(job, *member, loads) {
                Some(0) => return Some((0, *member)),
                Some(alike) if best.is_none_or(|(least, _)| alike < least) => {
                    best = Some((alike, *member))
                }
                _ => {}
            }
        }
        best
    };

    // All copies that can stay are placed first, so that new ones do not take their room.
    for is_sticky in [true, false] {
        for job in jobs.iter_mut().filter(|job| job.has_state) {
            while job.placed.len() <= replicas
                && let Some((least, emptiest)) = best(job, loads)
            {
                let fits = |member: &usize| {
                    loads.of_members[*member] < share
                        && likeness(job, *member, loads) == Some(least)
                };
                let own = job.claims.iter().filter(|it| it.0 <= Claim::Standby).map(|it| it.1);
                let beside = job.claims.iter().flat_map(|(_, member)| loads.beside(*member));
                match own.chain(beside).find(fits) {
                    Some(member) => loads.place(job, member),
                    None if is_sticky => break,
                    None => loads.place(job, emptiest),
                }
            }
        }
    }
}

impl Loads {
    fn new(members: &[Candidate<'_>]) -> Self {
        let mut by_name: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (at, member) in members.iter().enumerate() {
            by_name.entry(member.process).or_default().push(at);
        }
        let processes = Vec::from_iter(by_name.into_values());
        let mut places = vec![(0, 0); members.len()];
        for (process, threads) in processes.iter().enumerate() {
            for (place, member) in threads.iter().enumerate() {
                places[*member] = (process, place);
            }
        }
        let ascending = places.iter().enumerate().map(|(at, (_, place))| (0, *place, at)).collect();
        Self { of_members: vec![0; members.len()], ascending, places, processes }
    }

    fn place(&mut self, job: &mut Job, member: usize) {
        let (load, place) = (self.of_members[member], self.places[member].1);
        self.ascending.remove(&(load, place, member));
        self.ascending.insert((load + 1, place, member));
        self.of_members[member] = load + 1;
        job.placed.push(member);
    }

    /// The members of this one's process, by their load.
    fn beside(&self, member: usize) -> Vec<usize> {
        let mut threads = self.processes[self.places[member].0].clone();
        threads.sort_by_key(|other| self.of_members[*other]);
        threads
    }
}

#[cfg(test)]
mod tests;
