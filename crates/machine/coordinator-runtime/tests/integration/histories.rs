//! Coordinators that believe the same partition to be theirs, over one log, with messages late, lost and repeated and leaders that change:
//! their answers never contradict one history.

#![expect(
    clippy::unwrap_used,
    reason = "a test ends at the first thing that is not as it should be"
)]

mod ledger;
mod loads;
mod log;
mod world;

use proptest::prelude::*;
use thalweg_coordinator_runtime::{Action, Limits, Machine, Now, PortError, Refusal, Token};
use thalweg_invariants::{Mutant, Plant};
use thalweg_types::{CoordinatorEpoch, Moment, NodeId, Outcome, Timestamp};

use ledger::{Ask, Ledger};
use log::Log;
use world::{World, Wrong};

const STEPS: usize = 3_000;

fn run(seed: u64) -> Result<World, Wrong> {
    let mut world = World::new(seed);
    for _ in 0..STEPS {
        world.step()?;
    }
    world.heal()?;
    Ok(world)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn answers_of_rival_coordinators_are_one_history(seed: u64) {
        if let Err(wrong) = run(seed) {
            prop_assert!(false, "{wrong:?}");
        }
    }
}

#[test]
fn much_happens_in_these_histories() {
    let mut total = world::Counts::default();
    for seed in 0..40 {
        total.add(&run(seed).unwrap().counts);
    }
    println!("{total:?}");
    assert!(total.adds > 1_000 && total.looks > 500, "{total:?}");
    assert!(total.dropped > 100 && total.refused > 100 && total.leader_changes > 100, "{total:?}");
    assert!(total.orders > 300, "{total:?}");
    assert!(total.served_after_another > 40, "{total:?}");
}

#[test]
fn serving_without_a_fence_is_found_out() {
    let _planted = Plant::new(Mutant::M14);
    let found = (0..200).find_map(|seed| run(seed).err().filter(Wrong::is_contradiction));
    println!("{found:?}");
    assert!(found.is_some());
}

/// Two counts are on their way. The first one is lost, and its outcome unknown; the second one is so late that the partition has been loaded
/// and fenced anew, and finds the very end that it names. Returns whether the log takes it.
fn takes_an_append_of_a_load_given_up(log_knows_chains: bool) -> bool {
    let now = |ms| Now::assumed(Moment(ms), Timestamp(0));
    let mut log = Log::new(log_knows_chains);
    let (node, epoch) = (NodeId(1), CoordinatorEpoch(1));
    let limits = Limits::default();
    let mut machine = Machine::new(Ledger::default, limits, node, epoch, 77, now(0));
    let mut late = Vec::new();
    for ms in 0..1_000 {
        machine.handle_deadline(now(ms));
        while let Some(action) = machine.poll_action() {
            match action {
                Action::Locate { ticket } => {
                    machine.handle_located(ticket, Ok(log.ends()), now(ms))
                }
                Action::Read { ticket, from } => {
                    machine.handle_read(ticket, Ok(log.read(from.0, 9)), now(ms));
                }
                Action::Append { ticket, condition, batch } if condition.opens_chain => {
                    log.append(condition, &batch).unwrap();
                    log.replicate(1);
                    machine.handle_appended(ticket, Ok(()), now(ms));
                    if let [_, (_, condition, batch)] = &late[..] {
                        return log.append(*condition, batch).is_ok();
                    }
                }
                // The first one after the fence is what the core does by itself.
                Action::Append { ticket, condition, batch } if log.end() == 1 => {
                    log.append(condition, &batch).unwrap();
                    log.replicate(1);
                    machine.handle_appended(ticket, Ok(()), now(ms));
                    machine.handle_call(Token(1), Ask::Add(1), now(ms));
                }
                Action::Append { ticket, condition, batch } => {
                    late.push((ticket, condition, batch));
                    if let [(first, ..), _] = &late[..] {
                        machine.handle_appended(
                            *first,
                            Err(PortError::Unknown("".into())),
                            now(ms),
                        );
                    } else {
                        machine.handle_call(Token(2), Ask::Add(2), now(ms));
                    }
                }
                Action::Answer { .. } | Action::Order { .. } | Action::Report(_) => {}
            }
        }
    }
    panic!("the partition was not loaded anew");
}

#[test]
fn an_append_of_a_load_given_up_is_refused_though_it_finds_its_end() {
    assert!(!takes_an_append_of_a_load_given_up(true));
    assert!(takes_an_append_of_a_load_given_up(false), "the chain is what refuses it");
}

/// A partition that is served.
fn serving(lease_until: Moment, now: Now) -> Machine<Ledger, fn() -> Ledger> {
    let mut log = Log::new(true);
    let (node, epoch) = (NodeId(1), CoordinatorEpoch(1));
    let make = Ledger::default as fn() -> Ledger;
    let mut machine = Machine::new(make, Limits::default(), node, epoch, 77, now);
    machine.handle_lease(lease_until);
    loop {
        match machine.poll_action() {
            Some(Action::Locate { ticket }) => machine.handle_located(ticket, Ok(log.ends()), now),
            Some(Action::Append { ticket, condition, batch }) => {
                log.append(condition, &batch).unwrap();
                log.replicate(1);
                machine.handle_appended(ticket, Ok(()), now);
            }
            Some(_) => {}
            None => break,
        }
    }
    assert!(machine.is_serving());
    machine
}

/// The log says nothing more; somebody has counted, and waits.
fn waiting_for_a_silent_log(lease_until: Moment) -> Machine<Ledger, fn() -> Ledger> {
    let now = Now::assumed(Moment(1), Timestamp(0));
    let mut machine = serving(lease_until, now);
    machine.handle_call(Token(1), Ask::Add(1), now);
    assert!(matches!(machine.poll_action(), Some(Action::Append { .. })));
    machine
}

/// A leader that has lost the controllers as well vouches for no end of its log: it would leave a check unanswered.
#[test]
fn who_has_no_lease_proves_by_a_record_that_nobody_has_taken_over() {
    let now = Now::assumed(Moment(1), Timestamp(0));
    for (lease_until, is_checked) in [(Moment(2), true), (Moment(0), false)] {
        let mut machine = serving(lease_until, now);
        machine.handle_call(Token(1), Ask::Look, now);
        machine.handle_call(Token(2), Ask::Look, now);
        let Some(Action::Append { ticket, batch, .. }) = machine.poll_action() else {
            panic!("answered without any proof")
        };
        assert_eq!(batch.is_empty(), is_checked);
        assert_eq!(machine.poll_action(), None, "one proof is enough");

        machine.handle_appended(ticket, Ok(()), now);
        let answered = std::iter::from_fn(|| machine.poll_action()).map(|action| match action {
            Action::Answer { token, answer } => (token, answer.is_ok()),
            other => panic!("{other:?}"),
        });
        assert_eq!(answered.collect::<Vec<_>>(), [(Token(1), true), (Token(2), true)]);
    }
}

#[test]
fn a_call_whose_append_may_have_landed_is_never_told_that_nothing_was_stored() {
    let now = Now::assumed(Moment(1), Timestamp(0));
    let mut machine = serving(Moment(u64::MAX), now);
    machine.handle_call(Token(1), Ask::Add(1), now);
    let Some(Action::Append { ticket, .. }) = machine.poll_action() else { panic!("no append") };
    machine.handle_appended(ticket, Err(PortError::Unknown("timed out".into())), now);
    machine.handle_call(Token(2), Ask::Add(2), now);

    let outcomes = std::iter::from_fn(|| machine.poll_action()).filter_map(|action| match action {
        Action::Answer { token, answer } => Some((token, answer.unwrap_err().code().outcome())),
        _ => None,
    });
    let expected = [(Token(1), Outcome::Unknown), (Token(2), Outcome::NotApplied)];
    assert_eq!(outcomes.collect::<Vec<_>>(), expected);
}

#[test]
fn a_silent_log_is_waited_for_while_the_lease_holds_and_no_longer() {
    let silence_ms_max = Limits::default().silence_ms_max;
    let lease_until = Moment(10 * silence_ms_max);
    let is_refused_at = |machine: &mut Machine<_, _>, moment| {
        machine.handle_deadline(Now::assumed(moment, Timestamp(0)));
        let refused = Action::Answer { token: Token(1), answer: Err(Refusal::NotCoordinator) };
        std::iter::from_fn(|| machine.poll_action()).any(|action| action == refused)
    };
    let mut machine = waiting_for_a_silent_log(lease_until);
    assert!(!is_refused_at(&mut machine, Moment(lease_until.0 - 1)));
    machine.handle_lease(Moment(lease_until.0 + 1));
    assert!(!is_refused_at(&mut machine, lease_until), "it was renewed");
    assert!(is_refused_at(&mut machine, Moment(lease_until.0 + 1)));
    assert!(!machine.is_serving());

    let mut without_lease = waiting_for_a_silent_log(Moment(0));
    assert!(!is_refused_at(&mut without_lease, Moment(silence_ms_max)));
    assert!(is_refused_at(&mut without_lease, Moment(silence_ms_max + 1)));
}
