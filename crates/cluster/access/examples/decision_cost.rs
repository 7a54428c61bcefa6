//! Measures what authorisation adds to a request, with 10,000 rules.
//!
//! Run it with `cargo run --release -p thalweg-access --example decision_cost`.

use std::hint::black_box;
use std::sync::Arc;
use std::time::Instant;

use thalweg_access::Authorizer;
use thalweg_env::SystemClock;
use thalweg_metadata_core::access::{Mode, Pattern, Rule, SecurityFact};
use thalweg_metadata_core::{Image, Position, Record};
use thalweg_metadata_feed::Feed;
use thalweg_types::access::Operation::Write;
use thalweg_types::{Caller, Identity, Proof, ScramCredential, ScramMechanism};

const USERS: usize = 100;
const RULES: usize = 10_000;
const ROUNDS: usize = 2_000_000;

fn main() {
    let (feed, publisher) = Feed::manual(Image::default());
    let apply = |facts: Vec<SecurityFact>| {
        publisher.apply(Position::START, facts.into_iter().map(Record::Security).collect());
    };
    let authorizer = Authorizer::new(feed, Arc::new(SystemClock::new()));
    let (callers, credentials): (Vec<_>, Vec<_>) = (0..USERS).map(user).unzip();
    let topics: Vec<_> = (0..RULES).map(|number| format!("shop.orders-{number:05}")).collect();
    apply(credentials);
    apply(topics.iter().enumerate().map(|(number, topic)| rule(number, topic)).collect());

    let check = |number: usize| {
        let right = Write.on_topic(&topics[number]);
        authorizer.check(&callers[number % USERS], right).expect("a rule allows it");
    };
    let anonymous = Caller::local();
    measure("off: a request without a login", ROUNDS, |_| {
        black_box(authorizer.admit(&anonymous).map(|rights| rights.mode()).ok());
    });
    apply(vec![SecurityFact::ModeSet(Mode::On)]);
    measure("on: a request, first decision", RULES, check);
    measure("on: a request, kept decision", ROUNDS, |round| check(round % 1_000));
    let rights = authorizer.admit(&callers[0]).expect("the password is current");
    measure("on: a further topic, kept decision", ROUNDS, |round| {
        rights.check(Write.on_topic(&topics[round % 10 * USERS])).expect("a rule allows it");
    });
}

fn user(number: usize) -> (Caller, SecurityFact) {
    let (name, mechanism) = (format!("service-{number}"), ScramMechanism::Sha256);
    let (salt, stored_key, server_key) = (vec![1; 16], vec![2; 32], vec![3; 32]);
    let credential = Arc::new(ScramCredential { salt, iterations: 4096, stored_key, server_key });
    let proof = Proof::Password { mechanism, credential: Arc::clone(&credential) };
    let identity = Identity { proof, ..Identity::user(&name) };
    let caller = Caller { identity, ..Caller::anonymous("kafka", Some(([10, 0, 0, 1], 1).into())) };
    (caller, SecurityFact::CredentialSet { user: name.as_str().into(), mechanism, credential })
}

/// Every other one is a prefix.
fn rule(number: usize, topic: &str) -> SecurityFact {
    let pattern = if number.is_multiple_of(2) { Pattern::Literal } else { Pattern::Prefix };
    let principal = format!("User:service-{}", number % USERS);
    SecurityFact::RuleAdded(Rule { pattern, ..Rule::allowing(&principal, Write.on_topic(topic)) })
}

fn measure(what: &str, rounds: usize, work: impl Fn(usize)) {
    let began = Instant::now();
    (0..rounds).for_each(|round| work(black_box(round)));
    println!("{what:<36} {:>6.0} ns", began.elapsed().as_secs_f64() * 1e9 / rounds as f64);
}
