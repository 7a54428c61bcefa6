//! Properties of the assignor, over random successions of groups.

use proptest::prelude::*;

use super::*;

/// A member's process, which is also its zone modulo 2, and its target.
type Known = (usize, Tasks);

const STATEFUL: &str = "0";

fn run(
    members: &[Known],
    counts: [i32; 2],
    offsets: &[TaskOffsets],
    config: &Config,
) -> Vec<Tasks> {
    let names = Vec::from_iter(members.iter().map(|(process, _)| process.to_string()));
    let zone =
        |(process, _): &Known| Pairs::from([("zone".into(), (process % 2).to_string().into())]);
    let (tags, none) = (Vec::from_iter(members.iter().map(zone)), TaskOffsets::new());
    let candidates = members.iter().enumerate().map(|(at, (_, target))| Candidate {
        process: &names[at],
        tags: &tags[at],
        target,
        held: target.clone(),
        offsets: offsets.get(at).unwrap_or(&none),
    });
    let ids: [Arc<str>; 2] = [STATEFUL.into(), "1".into()];
    let work = ids.iter().zip(counts).map(|(id, count)| (id, count, &**id == STATEFUL));
    assign(&Vec::from_iter(candidates), work, config)
}

fn active(tasks: &Tasks) -> BTreeSet<Task> {
    tasks.iter().filter(|it| it.0 == Role::Active).map(|it| it.1.clone()).collect()
}

fn settled(processes: &[usize], counts: [i32; 2], config: &Config) -> Vec<Known> {
    let new = Vec::from_iter(processes.iter().map(|process| (*process, Tasks::new())));
    processes.iter().copied().zip(run(&new, counts, &[], config)).collect()
}

proptest! {
    #[test]
    fn every_task_is_placed_evenly_and_apart_from_its_copies_and_few_move(
        changes in prop::collection::vec((0_usize..5, prop::bool::weighted(0.7)), 1..20),
        counts in [0_i32..20, 0_i32..20],
        standby_replicas in 0_usize..3,
        by_zone: bool,
    ) {
        let rack_aware_tags = Vec::from_iter(by_zone.then(|| "zone".into()));
        let config = Config { standby_replicas, rack_aware_tags, ..Config::default() };
        let mut members: Vec<Known> = Vec::new();
        for (number, joins) in changes {
            match joins || members.len() < 2 {
                true => members.push((number, Tasks::new())),
                false => drop(members.remove(number % members.len())),
            }
            let targets = run(&members, counts, &[], &config);
            let total = usize::try_from(counts[0] + counts[1]).unwrap();
            let share = total / members.len();
            let processes = BTreeSet::from_iter(members.iter().map(|it| it.0));
            let mut copies: BTreeMap<&Task, Vec<(Role, usize)>> = BTreeMap::new();
            for ((process, before), target) in members.iter().zip(&targets) {
                prop_assert!((share..=share + 1).contains(&active(target).len()));
                let kept = active(before).intersection(&active(target)).count();
                prop_assert!(kept >= share.min(active(before).len()));
                target.iter().for_each(|(role, task)| copies.entry(task).or_default().push((*role, *process)));
            }
            prop_assert_eq!(copies.len(), total);
            for (task, copies) in copies {
                let wanted = if &*task.subtopology == STATEFUL { standby_replicas + 1 } else { 1 };
                prop_assert_eq!(copies.len(), wanted.min(processes.len()));
                prop_assert_eq!(copies.iter().filter(|it| it.0 == Role::Active).count(), 1);
                prop_assert_eq!(BTreeSet::from_iter(copies.iter().map(|it| it.1)).len(), copies.len());
                let zones = BTreeSet::from_iter(processes.iter().map(|it| it % 2)).len();
                let used = BTreeSet::from_iter(copies.iter().map(|it| it.1 % 2)).len();
                prop_assert!(!by_zone || used == zones.min(copies.len()));
            }
            members = members.iter().map(|it| it.0).zip(targets).collect();
            let again = run(&members, counts, &[], &config);
            prop_assert!(members.iter().zip(&again).all(|(it, again)| active(&it.1) == active(again)));
        }
    }
}

#[test]
fn the_tasks_of_a_lost_process_go_to_their_standby_tasks() {
    let config = Config { standby_replicas: 1, ..Config::default() };
    let mut members = settled(&[0, 1, 2], [12, 0], &config);
    members.pop();
    for ((_, before), after) in members.iter().zip(run(&members, [12, 0], &[], &config)) {
        assert!(active(&after).iter().all(|task| before.iter().any(|it| it.1 == *task)));
    }
}

#[test]
fn a_restarted_process_gets_the_tasks_whose_state_it_reports() {
    let mut members = settled(&[0], [6, 0], &Config::default());
    members.push((1, Tasks::new()));
    let on_disk = TaskOffsets::from([0, 2, 3].map(|it| (Task::new(&STATEFUL.into(), it), 10)));
    let targets = run(&members, [6, 0], &[TaskOffsets::new(), on_disk.clone()], &Config::default());
    assert_eq!(active(&targets[1]), on_disk.into_keys().collect());
}

#[test]
fn a_new_process_gets_work_although_the_old_one_has_a_thread_for_every_task() {
    let mut members = settled(&[0; 4], [4, 0], &Config::default());
    members.extend(vec![(1, Tasks::new()); 4]);
    let targets = run(&members, [4, 0], &[], &Config::default());
    assert_eq!(targets[4..].iter().map(Tasks::len).sum::<usize>(), 2);
}
