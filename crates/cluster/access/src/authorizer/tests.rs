//! The authorizer over a feed that the test writes.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use proptest::prelude::*;
use proptest::sample::select;
use thalweg_env::SimClock;
use thalweg_metadata_core::access::{Membership, Pattern, Permission, Rule, SecurityFact};
use thalweg_metadata_core::{Position, Record};
use thalweg_metadata_feed::Publisher;
use thalweg_types::{ErrorCode, ScramCredential, ScramMechanism, Timestamp, TopicName, Uuid};

use super::*;
use Operation::{Create, Delete, Describe, IdempotentWrite, Read, Write};

struct Node {
    authorizer: Authorizer,
    publisher: Publisher,
    clock: Arc<SimClock>,
    heard: Arc<Heard>,
}

#[derive(Default)]
struct Heard(Mutex<Vec<(Outcome, String)>>);

impl Observer for Heard {
    fn decided(&self, decision: &Decision<'_>) {
        self.0.lock().push((decision.outcome, decision.right.to_string()));
    }
}

impl Node {
    fn new(mode: Mode) -> Self {
        let (feed, publisher) = Feed::manual(Image::default());
        let (clock, heard) = (Arc::new(SimClock::default()), Arc::new(Heard::default()));
        let authorizer = Authorizer::new(feed, Arc::clone(&clock) as _);
        authorizer.observe(Arc::clone(&heard) as _);
        let node = Self { authorizer, publisher, clock, heard };
        node.apply(SecurityFact::ModeSet(mode));
        node
    }

    fn apply(&self, fact: SecurityFact) {
        self.publisher.apply(Position::START, vec![Record::Security(fact)]);
    }

    fn allow(&self, right: Right<'_>) {
        self.apply(SecurityFact::RuleAdded(Rule::allowing("User:alice", right)));
    }

    fn heard(&self) -> Vec<(Outcome, String)> {
        std::mem::take(&mut self.heard.0.lock())
    }
}

fn caller(identity: Identity) -> Caller {
    Caller { identity, ..Caller::anonymous("kafka", Some(([10, 0, 0, 1], 5_000).into())) }
}

fn alice() -> Caller {
    caller(Identity::user("alice"))
}

#[test]
fn each_mode_answers_and_reports_as_its_name_says() {
    let right = Write.on_topic("orders");
    for (mode, is_allowed, outcome) in [
        (Mode::Off, true, None),
        (Mode::Rehearse, true, Some(Outcome::Rehearsed)),
        (Mode::On, false, Some(Outcome::Refused)),
    ] {
        let node = Node::new(mode);
        assert_eq!(node.authorizer.allows(&alice(), right), is_allowed);
        assert_eq!(node.heard(), []);
        assert_eq!(node.authorizer.check(&alice(), right).is_ok(), is_allowed);
        assert_eq!(node.heard(), Vec::from_iter(outcome.map(|it| (it, right.to_string()))));
    }
}

#[test]
fn of_allowed_operations_only_changes_are_reported() {
    let node = Node::new(Mode::On);
    node.allow(Operation::All.on_topic("orders"));
    for operation in [Read, Write, Describe, Delete] {
        node.authorizer.check(&alice(), operation.on_topic("orders")).unwrap();
    }
    assert_eq!(node.heard(), [(Outcome::Allowed, Delete.on_topic("orders").to_string())]);
}

#[test]
fn a_refusal_names_the_rule_and_the_command_that_changes_it() {
    let (node, right) = (Node::new(Mode::On), Write.on_topic("orders"));
    let refusal = node.authorizer.check(&alice(), right).unwrap_err();
    assert_eq!(refusal.code, ErrorCode::TopicAuthorizationFailed);
    assert_eq!(
        refusal.message,
        "User:alice lacks Write on topic \"orders\": no ACL allows it; to allow it: \
         thalweg acl allow User:alice Write --topic orders"
    );

    let deny = Rule {
        permission: Permission::Deny,
        pattern: Pattern::Prefix,
        host: "10.0.0.0/8".parse().unwrap(),
        ..Rule::allowing("User:*", Operation::All.on_topic("ord"))
    };
    node.apply(SecurityFact::RuleAdded(deny.clone()));
    let message = node.authorizer.check(&alice(), right).unwrap_err().message;
    assert!(message.contains(&deny.to_string()), "{message}");
    let command = "thalweg acl remove 'User:*' All --topic ord --prefix --host 10.0.0.0/8 --deny";
    assert!(message.ends_with(command), "{message}");
}

#[test]
fn a_refusal_is_short_whatever_the_name() {
    let name = "ä".repeat(16_000);
    let refusal = Node::new(Mode::On).authorizer.check(&alice(), Read.on_group(&name)).unwrap_err();
    assert!(refusal.message.len() < 400, "{refusal}");
}

#[test]
fn a_topic_id_reveals_its_name_only_to_a_client_that_may_describe_it() {
    let (node, alice) = (Node::new(Mode::On), alice());
    let topic_id = TopicId(Uuid::from_bytes([1; 16]));
    let check = || node.authorizer.admit(&alice).unwrap().check_topic_id(Write, topic_id);
    assert_eq!(check().unwrap_err().code, ErrorCode::UnknownTopicId);

    let name = TopicName::new("orders").unwrap();
    node.publisher.apply(Position::START, vec![Record::TopicCreated { topic_id, name }]);
    let refusal = check().unwrap_err();
    assert_eq!(refusal.code, ErrorCode::TopicAuthorizationFailed);
    assert!(!refusal.message.contains("orders"), "{refusal}");
    node.allow(Describe.on_topic("orders"));
    assert!(check().unwrap_err().message.ends_with("Write --topic orders"));
    node.allow(Write.on_topic("orders"));
    check().unwrap();
}

#[test]
fn either_of_two_rights_is_enough_and_a_rehearsal_reports_the_narrower() {
    let alice = alice();
    for right in [Create.on_cluster(), Create.on_topic("a")] {
        let node = Node::new(Mode::On);
        node.allow(right);
        node.authorizer.admit(&alice).unwrap().check_creation("a").unwrap();
    }
    for right in [IdempotentWrite.on_cluster(), Write.on_topic("a")] {
        let node = Node::new(Mode::On);
        node.authorizer.admit(&alice).unwrap().check_idempotence().unwrap_err();
        node.allow(right);
        node.authorizer.admit(&alice).unwrap().check_idempotence().unwrap();
    }
    let node = Node::new(Mode::Rehearse);
    node.authorizer.admit(&alice).unwrap().check_creation("a").unwrap();
    assert_eq!(node.heard(), [(Outcome::Rehearsed, Create.on_topic("a").to_string())]);
}

fn set_password(node: &Node, key: u8) -> Caller {
    let credential = || {
        let (salt, stored_key, server_key) = (vec![0; 16], vec![key; 32], vec![key; 32]);
        Arc::new(ScramCredential { salt, iterations: 4096, stored_key, server_key })
    };
    let (user, mechanism) = ("alice".into(), ScramMechanism::Sha256);
    node.apply(SecurityFact::CredentialSet { user, mechanism, credential: credential() });
    let proof = Proof::Password { mechanism, credential: credential() };
    caller(Identity { proof, ..Identity::user("alice") })
}

#[test]
fn a_login_ends_with_its_password_even_while_authorisation_is_off() {
    let node = Node::new(Mode::Off);
    let code = |caller| node.authorizer.admit(caller).err().map(|refusal| refusal.code);
    let old = set_password(&node, 1);
    assert_eq!(code(&old), None);
    let new = set_password(&node, 2);
    assert_eq!((code(&old), code(&new)), (Some(ErrorCode::SaslAuthenticationFailed), None));
    let (user, mechanism) = ("alice".into(), ScramMechanism::Sha256);
    node.apply(SecurityFact::CredentialRemoved { user, mechanism });
    assert_eq!(code(&new), Some(ErrorCode::SaslAuthenticationFailed));
}

#[test]
fn an_identity_ends_on_time_even_while_authorisation_is_off() {
    let node = Node::new(Mode::Off);
    let caller = caller(Identity { end: Some(Timestamp(10)), ..Identity::user("alice") });
    node.clock.advance_ms(9);
    node.authorizer.admit(&caller).unwrap();
    node.clock.advance_ms(1);
    assert!(node.authorizer.admit(&caller).unwrap_err().message.contains("expired"));
}

#[test]
fn a_node_without_controllers_serves_only_clients_that_depend_on_no_rule_or_password() {
    let node = Node::new(Mode::Off);
    let contact = Arc::new(AtomicBool::new(false));
    let asked = Arc::clone(&contact);
    node.authorizer.require_contact(move || asked.load(Ordering::Relaxed));
    let (anonymous, user) = (caller(Identity::anonymous()), set_password(&node, 1));
    let admitted = || [&anonymous, &user].map(|caller| node.authorizer.admit(caller).is_ok());
    assert_eq!(admitted(), [true, false]);
    node.apply(SecurityFact::ModeSet(Mode::On));
    assert_eq!(admitted(), [false, false]);
    contact.store(true, Ordering::Relaxed);
    assert_eq!(admitted(), [true, true]);
}

fn any_right() -> impl Strategy<Value = Right<'static>> + Clone {
    let resources = vec![ResourceType::Topic, ResourceType::Group];
    (select(vec![Read, Describe]), select(resources), select(vec!["a", "b"]))
        .prop_map(|(operation, resource, name)| Right { operation, resource, name })
}

fn any_fact() -> impl Strategy<Value = SecurityFact> {
    let principals = select(vec!["User:alice", "Group:ops", "Role:r"]);
    let hosts = select(vec!["*", "10.0.0.1"]);
    let rule = (principals, any_right(), hosts, 0..4).prop_map(|(principal, right, host, die)| {
        let permission = if die == 0 { Permission::Deny } else { Permission::Allow };
        Rule { permission, host: host.parse().unwrap(), ..Rule::allowing(principal, right) }
    });
    let member = || Membership { member: "User:alice".into(), role: "r".into() };
    prop_oneof![
        3 => rule.clone().prop_map(SecurityFact::RuleAdded),
        3 => rule.prop_map(SecurityFact::RuleRemoved),
        1 => Just(SecurityFact::MemberAdded(member())),
        1 => Just(SecurityFact::MemberRemoved(member())),
        1 => any::<bool>().prop_map(SecurityFact::UnnamedOpenSet),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn kept_decisions_are_those_of_the_current_rules(
        steps in proptest::collection::vec((any_fact(), any_right()), 1..60),
    ) {
        let node = Node::new(Mode::On);
        let in_group = Identity { groups: vec!["Group:ops".into()], ..Identity::user("alice") };
        let elsewhere = Caller { peer: Some(([10, 0, 0, 2], 1).into()), ..alice() };
        let callers = [alice(), caller(in_group), elsewhere, caller(Identity::user("bob"))];
        for (fact, right) in steps {
            node.apply(fact);
            let image = node.publisher.image();
            for caller in callers.iter().chain(&callers) {
                let host = caller.peer.map(|peer| peer.ip());
                let expected = image.access().decide(&caller.identity, host, right).is_allowed();
                prop_assert_eq!(node.authorizer.allows(caller, right), expected);
            }
        }
    }
}
