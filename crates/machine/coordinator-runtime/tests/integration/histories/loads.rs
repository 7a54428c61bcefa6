//! Loads that the log holds up: what they keep, what they read again, and when they are over for good.

use thalweg_coordinator_runtime::{Action, Limits, LogEnds, Machine, Now, PortError, Token};
use thalweg_types::{CoordinatorEpoch, LeaderEpoch, Moment, NodeId, Offset, Timestamp};

use crate::histories::ledger::{Ask, Ledger, Publish, Version};
use crate::histories::log::Log;

type Coordinator = Machine<Ledger, fn() -> Ledger>;

const COUNTS: u64 = 5;

/// The fence, what the core does by itself, and who counted: each in a batch of its own.
const END: i64 = 2 + COUNTS as i64;

fn at(ms: u64) -> Now {
    Now::assumed(Moment(ms), Timestamp(0))
}

fn coordinator(epoch: i32) -> Coordinator {
    let make = Ledger::default as fn() -> Ledger;
    let (node, epoch) = (NodeId(epoch), CoordinatorEpoch(epoch));
    Machine::new(make, Limits::default(), node, epoch, 77, at(0))
}

/// Has the log do what it is asked.
fn obey(log: &mut Log, machine: &mut Coordinator, action: Action<Version, Publish>, now: Now) {
    match action {
        Action::Locate { ticket } => machine.handle_located(ticket, Ok(log.ends()), now),
        Action::Read { ticket, from } => {
            machine.handle_read(ticket, Ok(log.read(from.0, 1)), now);
        }
        Action::Append { ticket, condition, batch } => {
            log.append(condition, &batch).unwrap();
            log.replicate(1);
            machine.handle_appended(ticket, Ok(()), now);
        }
        Action::Answer { .. } | Action::Order { .. } | Action::Report(_) => {}
    }
}

/// What the coordinator before has left.
fn log() -> Log {
    let mut log = Log::new(true);
    let mut before = coordinator(1);
    for count in 0..=COUNTS {
        while let Some(action) = before.poll_action() {
            obey(&mut log, &mut before, action, at(0));
        }
        if count < COUNTS {
            before.handle_call(Token(count), Ask::Add(count), at(0));
        }
    }
    assert_eq!(log.end(), END);
    log
}

/// Lets a coordinator take over for at most a second, and tells from where it reads. `change` may answer in the log's place.
fn take_over(
    log: &mut Log,
    machine: &mut Coordinator,
    mut change: impl FnMut(&mut Coordinator, &Action<Version, Publish>, Now) -> bool,
) -> Vec<i64> {
    let mut reads = Vec::new();
    for now in (0..1_000).map(at) {
        machine.handle_deadline(now);
        while let Some(action) = machine.poll_action() {
            if let Action::Read { from, .. } = &action {
                reads.push(from.0);
            }
            if !change(machine, &action, now) {
                obey(log, machine, action, now);
            }
            if machine.is_serving() {
                return reads;
            }
        }
    }
    reads
}

#[test]
fn a_load_that_was_held_up_goes_on_where_it_was() {
    let (mut log, mut machine) = (log(), coordinator(2));
    let mut held_up = 0;
    let reads = take_over(&mut log, &mut machine, |machine, action, now| match action {
        Action::Read { ticket, from: Offset(3) } if held_up == 0 => {
            held_up = 1;
            machine.handle_read(*ticket, Err(PortError::Unknown("no answer".into())), now);
            true
        }
        Action::Locate { ticket } if held_up == 1 => {
            held_up = 2;
            machine.handle_located(*ticket, Err(PortError::Refused("no leader".into())), now);
            true
        }
        _ => false,
    });
    assert!(machine.is_serving());
    assert_eq!(reads, [0, 1, 2, 3, 3, 4, 5, 6]);
}

#[test]
fn what_an_unclean_election_may_have_replaced_is_read_again() {
    let (mut log, mut machine) = (log(), coordinator(2));
    let ends =
        LogEnds { leader_epoch: LeaderEpoch(1), epoch_start_offset: Offset(END - 1), ..log.ends() };
    let mut is_elected = false;
    let reads = take_over(&mut log, &mut machine, |machine, action, now| match action {
        Action::Read { ticket, from: Offset(3) } if !is_elected => {
            is_elected = true;
            machine.handle_read(*ticket, Err(PortError::Refused("no leader".into())), now);
            true
        }
        Action::Locate { ticket } if is_elected => {
            machine.handle_located(*ticket, Ok(ends), now);
            true
        }
        // Of that leader, the log here knows nothing.
        Action::Append { .. } => true,
        _ => false,
    });
    assert_eq!(reads, [0, 1, 2, 3, 0, 1, 2, 3, 4, 5, 6]);
}

#[test]
fn whoever_was_deposed_does_not_load_again() {
    let (mut log, mut machine) = (log(), coordinator(1));
    log.hear_of(2);
    let reads = take_over(&mut log, &mut machine, |machine, action, now| match action {
        Action::Append { ticket, .. } => {
            machine.handle_appended(*ticket, Err(PortError::Deposed("2 is known".into())), now);
            true
        }
        _ => false,
    });
    assert_eq!(reads, (0..END).collect::<Vec<_>>(), "once");
    assert!(!machine.is_loading() && !machine.is_serving());
    assert_eq!(machine.next_deadline(), None);
}
