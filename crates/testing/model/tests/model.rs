//! Every state within the quick scopes, and planted bugs.

#![expect(clippy::print_stdout, reason = "how much was seen is part of the result")]

use std::panic;
use std::sync::Once;

use thalweg_invariants::Mutant;
use thalweg_model::tiered_storage::{self, Bounds, BucketBounds, ReplicaBounds, Trust};
use thalweg_model::{QUICK, explore, named, transactions};

/// Far beyond any of the scopes gone through here.
const STEPS_MAX: usize = 5_000_000;

/// All of them together.
const STATES_MIN: usize = 1_000_000;

/// The scope that was made for each bug.
const BUGS: &[(Mutant, &str)] = &[
    (Mutant::M1, "rejoin"),
    (Mutant::M2, "lag"),
    (Mutant::M3, "late-report"),
    (Mutant::M4, "loss"),
    (Mutant::M5, "answer"),
    (Mutant::M6, "reconnect"),
    (Mutant::M8, "records"),
    (Mutant::M10, "rejoin"),
    (Mutant::M11, "minimum"),
    (Mutant::M12, "loss-of-two"),
    (Mutant::M23, "failover"),
    (Mutant::M26, "lie"),
    (Mutant::M28, "failover"),
    (Mutant::M30, "damage-of-two"),
    (Mutant::M47, "restore"),
    (Mutant::M107, "fewer-replicas"),
    (Mutant::M108, "move-cancelled-late"),
    (Mutant::M139, "failover"),
];

/// The same for transactions, with the invariant that each bug breaks first.
const TRANSACTION_BUGS: &[(Mutant, &str, &str)] = &[
    (Mutant::M13, "txn-election", "I1"),
    (Mutant::M15, "txn-zombie", "T3"),
    (Mutant::M16, "txn-failover", "T8"),
    (Mutant::M22, "txn-failover", "T4"),
    (Mutant::M27, "txn-failover", "T5"),
    (Mutant::M37, "txn-first", "T4"),
    (Mutant::M38, "txn-election", "T4"),
    (Mutant::M39, "txn-election", "T4"),
];

/// The same for remote logs.
const TIERED_STORAGE_BUGS: &[(Mutant, &str, &str)] = &[
    (Mutant::M70, "tiered-zombie", "O6"),
    (Mutant::M71, "tiered-transaction", "O3"),
    (Mutant::M72, "tiered-wrong-bucket", "O4"),
    (Mutant::M73, "tiered-deletion", "O6"),
    (Mutant::M74, "tiered-hold", "O7"),
    (Mutant::M75, "tiered-unclean", "O5"),
    (Mutant::M76, "tiered-transaction", "X6"),
];

#[test]
fn no_state_within_the_scopes_breaks_an_invariant() {
    let mut states = 0;
    for scope in QUICK {
        let found = explore(*scope, None, STEPS_MAX);
        println!("{}: {found}", scope.name);
        assert!(found.is_sound(), "{}: {found}, not {:?}", scope.name, found.missed);
        states += found.states;
    }
    println!("{states} states");
    assert!(states >= STATES_MIN, "only {states} states");
}

#[test]
fn planted_bugs_are_found() {
    silence_expected_panics();
    let mut missed = Vec::new();
    for (bug, name) in BUGS {
        let scope = named(name).expect("a scope");
        let found = explore(*scope, Some(*bug), STEPS_MAX);
        println!("{} in {name}: {found}", bug.name());
        if found.broken.is_empty() {
            missed.push(bug.name());
        }
    }
    assert!(missed.is_empty(), "not found: {missed:?}");
}

#[test]
fn the_same_scope_is_the_same_states() {
    let scope = named("lie").expect("a scope");
    let (first, second) = (explore(*scope, None, STEPS_MAX), explore(*scope, None, STEPS_MAX));
    assert_eq!((first.states, first.steps), (second.states, second.steps));
    assert!(first.states > 10_000, "{first}");
}

#[test]
fn no_order_of_messages_breaks_a_transaction() {
    for scope in transactions::QUICK {
        let found = transactions::explore(*scope, None, STEPS_MAX);
        println!("{}: {found}", scope.name);
        assert!(found.is_sound(), "{}: {found}, not {:?}", scope.name, found.missed);
    }
}

#[test]
fn planted_bugs_of_transactions_are_found() {
    for (bug, name, invariant) in TRANSACTION_BUGS {
        let scope = transactions::named(name).expect("a scope");
        let found = transactions::explore(*scope, Some(*bug), STEPS_MAX);
        println!("{} in {name}: {found}", bug.name());
        assert!(found.broken.contains_key(invariant), "{}: {found}", bug.name());
    }
}

/// KAFKA-17754: this is why the first protocol promises less.
#[test]
fn a_late_message_of_the_first_protocol_acts_on_the_next_transaction() {
    let late = transactions::named("txn-first-late").expect("a scope");
    let found =
        transactions::explore(transactions::Scope { excused: &[], ..*late }, None, STEPS_MAX);
    assert!(found.broken.keys().any(|name| late.excused.contains(name)), "{found}");
}

#[test]
fn no_order_of_steps_breaks_a_remote_log() {
    for scope in tiered_storage::QUICK {
        let found = tiered_storage::explore(*scope, None, STEPS_MAX);
        println!("{}: {found}", scope.name);
        assert!(found.is_sound(), "{}: {found}, not {:?}", scope.name, found.missed);
    }
}

#[test]
fn planted_bugs_of_tiered_storage_are_found() {
    for (bug, name, invariant) in TIERED_STORAGE_BUGS {
        let scope = tiered_storage::named(name).expect("a scope");
        let found = tiered_storage::explore(*scope, Some(*bug), STEPS_MAX);
        println!("{} in {name}: {found}", bug.name());
        assert!(found.broken.contains_key(invariant), "{}: {found}", bug.name());
    }
}

/// A late put can leave a backup in the bucket after a sweep has deleted its objects. Only the floor excludes all of them.
#[test]
fn a_restore_cannot_trust_every_backup_that_it_finds() {
    let scope = tiered_storage::named("tiered-hold").expect("a scope");
    let Bounds::Bucket(bounds) = scope.bounds else { panic!("not a scope of the bucket") };
    for (trust, repeated_puts, broken) in
        [(Trust::Any, 0, &["O7"][..]), (Trust::Listed, 0, &[]), (Trust::Listed, 1, &["O7"])]
    {
        let bounds = Bounds::Bucket(BucketBounds { restore: Some(trust), repeated_puts, ..bounds });
        let found =
            tiered_storage::explore(tiered_storage::Scope { bounds, ..*scope }, None, STEPS_MAX);
        println!("{trust:?}, {repeated_puts} repeated: {found}");
        assert!(found.is_complete && found.broken.keys().eq(broken), "{trust:?}: {found}");
    }
}

/// It would drop the record by which O5 tells its history from the remote log's.
#[test]
fn a_follower_must_not_drop_records_before_its_handshake() {
    let scope = tiered_storage::named("tiered-unclean").expect("a scope");
    let Bounds::Replicas(bounds) = scope.bounds else { panic!("not a scope of replicas") };
    let bounds = Bounds::Replicas(ReplicaBounds { drops_before_handshake: true, ..bounds });
    let found =
        tiered_storage::explore(tiered_storage::Scope { bounds, ..*scope }, None, STEPS_MAX);
    println!("{found}");
    assert!(found.broken.contains_key("O5"), "{found}");
}

/// A core that finds an invariant broken says so by a panic, and that is what is looked for here.
fn silence_expected_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let usual = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            if !panic.payload_as_str().is_some_and(|text| text.starts_with("invariant I")) {
                usual(panic);
            }
        }));
    });
}
