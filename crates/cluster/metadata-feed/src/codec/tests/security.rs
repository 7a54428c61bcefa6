//! The facts of security keep their stored form and their secrets.

use std::sync::Arc;

use thalweg_metadata_core::access::{
    Membership, Mode, Pass, PassHolder, PassKind, Pattern, Permission, QuotaEntity, QuotaKind,
    Rate, Requester, Rule, RuleFilter, SaltSecret, SecurityChange, SecurityFact,
};
use thalweg_types::access::Operation;
use thalweg_types::{Identity, ScramCredential, ScramMechanism};

use super::*;

const SECRET: u8 = b'~';

fn rule() -> Rule {
    Rule {
        pattern: Pattern::Prefix,
        host: "::1".parse().unwrap(),
        permission: Permission::Deny,
        ..Rule::allowing("User:a", Operation::Write.on_group("g"))
    }
}

fn membership() -> Membership {
    Membership { member: "User:a".to_owned(), role: "r".to_owned() }
}

fn credential() -> ScramCredential {
    let (salt, stored_key, server_key) = (vec![SECRET], vec![SECRET; 2], vec![SECRET; 3]);
    ScramCredential { salt, iterations: 4096, stored_key, server_key }
}

fn entity() -> QuotaEntity {
    QuotaEntity::UserAndClientId(Some("a".to_owned()), None)
}

fn holder() -> PassHolder {
    PassHolder { kind: PassKind::Form, principal: "User:a".to_owned() }
}

const PASS: Pass = Pass { end: thalweg_types::Timestamp(5), number: 7 };

pub(super) fn one_of_each() -> impl Iterator<Item = Record> {
    let (user, mechanism) = ("a".to_owned(), ScramMechanism::Sha512);
    let address = QuotaEntity::Address(Some([10, 0, 0, 1].into()));
    let facts = [
        SecurityFact::ModeSet(Mode::Rehearse),
        SecurityFact::UnnamedOpenSet(true),
        SecurityFact::SaltSecretSet(SaltSecret([SECRET; 32])),
        SecurityFact::RuleAdded(rule()),
        SecurityFact::RuleRemoved(rule()),
        SecurityFact::MemberAdded(membership()),
        SecurityFact::MemberRemoved(membership()),
        SecurityFact::CredentialSet {
            user: user.clone(),
            mechanism,
            credential: Arc::new(credential()),
        },
        SecurityFact::CredentialRemoved { user, mechanism },
        SecurityFact::QuotaSet {
            entity: entity(),
            kind: QuotaKind::RequestTime,
            rate: Rate::new(0.5),
        },
        SecurityFact::QuotaSet { entity: address, kind: QuotaKind::Connections, rate: None },
        SecurityFact::VoidPassesSet { holder: holder(), passes: vec![PASS] },
    ];
    facts.into_iter().map(Record::Security)
}

/// A controller refuses to load a fact that is stored under another key than its own.
#[test]
fn keys_keep_their_stored_form() {
    let rule = b"\x0b\x02\x03\x04\x04\x02\0\0\0\x01g\0\0\0\x06User:a\0\0\0\x03::1";
    let (member, credential) = (b"\x0b\x03\0\0\0\x06User:a\0\0\0\x01r", b"\x0b\x04\x02\0\0\0\x01a");
    let expected: [&[u8]; 12] = [
        b"\x0b\0",
        b"\x0b\x06",
        b"\x0b\x01",
        rule,
        rule,
        member,
        member,
        credential,
        credential,
        b"\x0b\x05\x03\0\0\0\x04user\0\0\0\x01a\0\0\0\x09client-id\0\0\0\0",
        b"\x0b\x05\x05\0\0\0\x02ip\0\0\0\x0810.0.0.1",
        b"\x0b\x07\x02\0\0\0\x06User:a",
    ];
    assert_eq!(one_of_each().map(|record| record.key().to_bytes()).collect::<Vec<_>>(), expected);
}

#[test]
fn no_debug_text_shows_a_secret() {
    for record in one_of_each() {
        let text = format!("{record:?} {:?}", record_to_proto(&record));
        assert!(
            !text.contains(char::from(SECRET)) && !text.contains(&SECRET.to_string()),
            "{text}"
        );
    }
}

#[test]
fn every_change_survives_the_way_through_a_message() {
    let (user, mechanism) = (|| "a".to_owned(), ScramMechanism::Sha256);
    let rates = vec![(QuotaKind::ProducerBytes, Some(-1.0)), (QuotaKind::ConsumerBytes, None)];
    let changes = vec![
        SecurityChange::AddRule(rule()),
        SecurityChange::RemoveRules(RuleFilter::from(&rule())),
        SecurityChange::RemoveRules(RuleFilter::default()),
        SecurityChange::SetCredentials {
            user: user(),
            credentials: vec![(mechanism, credential())],
        },
        SecurityChange::DeleteCredential { user: user(), mechanism },
        SecurityChange::DeleteUser { user: user() },
        SecurityChange::AddMember(membership()),
        SecurityChange::RemoveMember(membership()),
        SecurityChange::SetMode(Mode::Off),
        SecurityChange::SetUnnamedOpen(false),
        SecurityChange::VoidPass(holder(), PASS),
        SecurityChange::AlterQuotas { entity: entity(), rates, validate_only: true },
    ];
    let identity = Identity { groups: vec!["Group:g".into()], ..Identity::user("a") };
    let requester = Requester { identity, is_passwordless: true };
    let message = security_request_to_proto(&requester, changes.clone());
    assert_eq!(security_request_from_proto(message), Ok((requester, changes)));
}
