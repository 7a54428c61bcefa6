//! Changes of users, rules, roles, quotas and the mode.

use std::sync::Arc;

use thalweg_types::ErrorCode::{
    ClusterAuthorizationFailed, InvalidRequest, PolicyViolation, ResourceNotFound,
    UnacceptableCredential, UnsupportedVersion,
};
use thalweg_types::ScramMechanism::{Sha256, Sha512};
use thalweg_types::access::{Operation, ResourceType};
use thalweg_types::{Identity, ScramCredential, ScramMechanism};

use super::*;
use crate::access::SecurityChange::{
    AddMember, AddRule, AlterQuotas, DeleteCredential, DeleteUser, RemoveMember, RemoveRules,
    SetCredentials, SetMode, SetUnnamedOpen, VoidPass,
};
use crate::access::{
    FirstUser, Membership, Mode, NAME_BYTES_MAX, Pass, PassHolder, PassKind, Pattern, QuotaEntity,
    QuotaKind, Requester, Rule, RuleFilter, SaltSecret, SecurityChange,
};

fn credential(mechanism: ScramMechanism, byte: u8) -> (ScramMechanism, ScramCredential) {
    let key = vec![byte; mechanism.key_bytes()];
    let (stored_key, server_key) = (key.clone(), key);
    (mechanism, ScramCredential { salt: vec![byte; 16], iterations: 4096, stored_key, server_key })
}

fn password(user: &str, byte: u8) -> SecurityChange {
    SetCredentials { user: user.to_owned(), credentials: vec![credential(Sha256, byte)] }
}

fn admin(member: &str) -> Membership {
    Membership { member: member.to_owned(), role: "admin".to_owned() }
}

fn may_read(principal: &str, topic: &str) -> Rule {
    Rule::allowing(principal, Operation::Read.on_topic(topic))
}

fn user(name: &str) -> Requester {
    Requester { identity: Identity::user(name), is_passwordless: false }
}

fn protected(first_user: Option<&str>) -> Policy {
    let first_user = first_user.map(|name| FirstUser {
        name: name.to_owned(),
        credentials: vec![credential(Sha256, 1), credential(Sha512, 1)],
    });
    let credentials = CredentialPolicy { new_salt_secret: SaltSecret([251; 32]), first_user };
    Policy { credentials: Some(credentials), ..Policy::default() }
}

impl Cluster {
    /// Began with the first user `root`.
    fn secured() -> Self {
        let policy = protected(Some("root"));
        let mut cluster = Self { image: Image::default(), policy, ..Self::new() };
        let records = cluster.image.decide_activate(ClusterId(uuid(0)), &cluster.policy).records;
        cluster.image.check_levels(&records).unwrap();
        cluster.commit(&records);
        cluster
    }

    /// Whether it changed anything.
    fn change(&mut self, requester: &Requester, change: SecurityChange) -> Result<bool, ErrorCode> {
        let mut decision = self.image.decide_alter_security(requester, &[change], &self.policy);
        self.commit(&decision.records);
        let result = decision.response.remove(0);
        assert!(result.is_ok() || decision.records.is_empty());
        assert_eq!(Image::restore(self.image.position(), &self.image.to_records()), self.image);
        result.map(|altered| altered.is_changed).map_err(|error| error.code())
    }

    fn has_admin(&self, name: &str) -> bool {
        self.image.access().is_admin(&Identity::user(name))
    }
}

#[test]
fn a_cluster_that_begins_with_a_first_user_begins_with_authorization_on() {
    let cluster = Cluster::secured();
    assert_eq!(cluster.image.access().mode(), Mode::On);
    assert_eq!(cluster.image.users().collect::<Vec<_>>(), ["root"]);
    assert_eq!(cluster.image.credentials("root").count(), 2);
    assert!(cluster.has_admin("root"));
    assert_eq!(cluster.image.salt_secret(), Some(&[251; 32][..]));
    assert!(!format!("{:?} {:?}", cluster.image, cluster.policy).contains("251"));
}

#[test]
fn a_cluster_without_passwords_has_its_secret_from_the_first_start() {
    let mut cluster = Cluster { policy: protected(None), ..Cluster::new() };
    cluster.activate();
    assert_eq!(cluster.image.salt_secret(), Some(&[251; 32][..]));
    assert_eq!(cluster.image.first_security(&cluster.policy), []);
}

#[test]
fn a_credential_that_was_added_unasked_goes_with_the_one_that_is_changed() {
    let own = |mechanism| {
        let (mechanism, credential) = credential(mechanism, 1);
        (mechanism, ScramCredential { salt: vec![1; 32], ..credential })
    };
    let set = |credentials| SetCredentials { user: "al".to_owned(), credentials };
    let delete = || DeleteCredential { user: "al".to_owned(), mechanism: Sha256 };
    for (changes, left) in [
        (vec![set(vec![own(Sha256), own(Sha512)]), password("al", 2)], vec![Sha256]),
        (vec![set(vec![own(Sha256), own(Sha512)]), delete()], vec![]),
        // As in Kafka, the credentials that its tools set are independent.
        (vec![set(vec![credential(Sha512, 1)]), password("al", 1), delete()], vec![Sha512]),
        (vec![set(vec![own(Sha512)]), password("al", 2)], vec![Sha256, Sha512]),
    ] {
        let mut cluster = Cluster::secured();
        for change in changes {
            cluster.change(&user("root"), change).unwrap();
        }
        let found: Vec<_> = cluster.image.credentials("al").map(|(it, _)| it).collect();
        assert_eq!(found, left);
    }
}

#[test]
fn a_first_user_is_added_later_without_changing_the_mode_or_an_existing_user() {
    let mut cluster = Cluster { policy: protected(None), ..Cluster::new() };
    cluster.change(&user("ANONYMOUS"), password("bob", 9)).unwrap();
    let before = cluster.image.to_records();
    cluster.policy = protected(Some("bob"));
    cluster.activate();
    assert_eq!(cluster.image.to_records(), before);

    cluster.policy = protected(Some("root"));
    cluster.activate();
    assert!(cluster.has_admin("root") && cluster.image.has_user("root"));
    assert_eq!(cluster.image.access().mode(), Mode::Off);
}

#[test]
fn a_cluster_that_exists_gets_its_first_user_but_keeps_its_mode() {
    let mut cluster = Cluster { policy: protected(Some("root")), ..Cluster::new() };
    cluster.activate();
    assert!(cluster.has_admin("root"));
    assert_eq!(cluster.image.access().mode(), Mode::Off);
}

#[test]
fn resources_without_a_rule_leave_no_fact_once_closed() {
    let (mut cluster, root) = (Cluster::secured(), user("root"));
    let closed = cluster.image.to_records();
    assert_eq!(cluster.change(&root, SetUnnamedOpen(true)), Ok(true));
    assert_eq!(cluster.change(&root, SetUnnamedOpen(true)), Ok(false));
    assert_eq!(cluster.change(&root, SetUnnamedOpen(false)), Ok(true));
    assert_eq!(cluster.image.to_records(), closed);
}

fn sessions_of(name: &str) -> PassHolder {
    PassHolder { kind: PassKind::Session, principal: format!("User:{name}") }
}

fn ending_at(ms: i64) -> Pass {
    Pass { end: thalweg_types::Timestamp(ms), number: 0 }
}

#[test]
fn a_pass_becomes_void_once_and_stays_so_however_many_follow() {
    let (mut cluster, alice) = (Cluster::secured(), user("alice"));
    let void = |ms| VoidPass(sessions_of("alice"), ending_at(ms));
    assert_eq!(cluster.change(&alice, void(10)), Ok(true));
    assert_eq!(cluster.change(&alice, void(10)), Ok(false));
    assert!(!cluster.image.is_void(&sessions_of("alice"), ending_at(9)));

    for ms in 20..150 {
        assert_eq!(cluster.change(&alice, void(ms)), Ok(true));
    }
    assert_eq!(cluster.change(&alice, void(10)), Ok(false));
    assert_eq!(cluster.image.void_passes().get(&sessions_of("alice")).map(Vec::len), Some(100));
    let forms = PassHolder { kind: PassKind::Form, ..sessions_of("alice") };
    for (holder, ms) in [(sessions_of("alice"), 150), (sessions_of("bob"), 10), (forms, 10)] {
        assert!(!cluster.image.is_void(&holder, ending_at(ms)), "{holder}");
    }
}

#[test]
fn void_passes_need_their_level_and_leave_no_fact_long_after_their_end() {
    let level = |level| [Record::FeatureSet { name: crate::THALWEG_VERSION.to_owned(), level }];
    let (mut cluster, alice) = (Cluster::secured(), user("alice"));
    let void = VoidPass(sessions_of("alice"), ending_at(1000));
    cluster.commit(&level(5));
    assert_eq!(cluster.change(&alice, void.clone()), Err(UnsupportedVersion));

    cluster.commit(&level(6));
    let before = cluster.image.to_records();
    assert_eq!(cluster.change(&alice, void), Ok(true));
    let at = |ms| thalweg_types::AgreedTime::assumed(thalweg_types::Timestamp(ms));
    assert!(cluster.image.ended_passes_removed(at(2000)).is_empty());
    let removals = cluster.image.ended_passes_removed(at(4_000_000));
    cluster.commit(&removals);
    assert_eq!(cluster.image.to_records(), before);
}

#[test]
fn passwords_need_a_protected_network_and_rules_do_not() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.change(&user("a"), password("a", 1)), Err(PolicyViolation));
    assert_eq!(cluster.change(&user("a"), AddRule(may_read("User:a", "t"))), Ok(true));
    assert_eq!(cluster.change(&user("a"), AddRule(may_read("User:a", "t"))), Ok(false));
}

#[test]
fn only_an_authenticated_admin_turns_authorization_on() {
    let mut cluster = Cluster { policy: protected(None), ..Cluster::new() };
    let anonymous = user("ANONYMOUS");
    for change in [password("a", 1), AddMember(admin("User:a")), AddMember(admin("User:ANONYMOUS"))]
    {
        cluster.change(&anonymous, change).unwrap();
    }
    assert_eq!(cluster.change(&anonymous, SetMode(Mode::Rehearse)), Ok(true));
    assert_eq!(cluster.change(&anonymous, SetMode(Mode::On)), Err(ClusterAuthorizationFailed));
    assert_eq!(cluster.change(&user("b"), SetMode(Mode::On)), Err(ClusterAuthorizationFailed));
    assert_eq!(cluster.change(&user("a"), SetMode(Mode::On)), Ok(true));
}

#[test]
fn alter_on_the_cluster_reaches_neither_the_mode_nor_the_admins() {
    let (mut cluster, bob) = (Cluster::secured(), user("bob"));
    cluster.change(&user("root"), AddMember(admin("User:CN=ops"))).unwrap();
    for change in [
        SetMode(Mode::Off),
        SetMode(Mode::Rehearse),
        SetUnnamedOpen(true),
        AddMember(admin("User:bob")),
        RemoveMember(admin("User:CN=ops")),
        password("root", 2),
        password("CN=ops", 2),
        DeleteCredential { user: "root".to_owned(), mechanism: Sha512 },
        DeleteUser { user: "root".to_owned() },
    ] {
        assert_eq!(
            cluster.change(&bob, change.clone()),
            Err(ClusterAuthorizationFailed),
            "{change:?}"
        );
    }
    let reader = Membership { member: "User:bob".to_owned(), role: "readers".to_owned() };
    for change in [password("carol", 2), AddMember(reader), AddRule(may_read("User:bob", "*"))] {
        assert_eq!(cluster.change(&bob, change), Ok(true));
    }
    assert_eq!(cluster.change(&user("root"), SetMode(Mode::Off)), Ok(true));
}

#[test]
fn the_last_admin_who_can_log_in_stays() {
    let (mut cluster, root) = (Cluster::secured(), user("root"));
    let delete = |mechanism| DeleteCredential { user: "root".to_owned(), mechanism };
    let delete_root = || DeleteUser { user: "root".to_owned() };
    cluster.change(&root, AddMember(admin("Group:ops"))).unwrap();
    assert_eq!(cluster.change(&root, delete(Sha256)), Ok(true));
    for change in [delete(Sha512), delete_root(), RemoveMember(admin("User:root"))] {
        assert_eq!(cluster.change(&root, change), Err(PolicyViolation));
    }

    let identity = Identity { groups: vec!["Group:ops".into()], ..Identity::user("sso") };
    let with_token = Requester { identity, is_passwordless: true };
    assert_eq!(cluster.change(&with_token, delete_root()), Ok(true));
    assert!(!cluster.has_admin("root"));
    assert_eq!(cluster.change(&with_token, RemoveMember(admin("Group:ops"))), Err(PolicyViolation));
}

#[test]
fn each_change_of_a_request_sees_those_before_it() {
    let mut cluster = Cluster::secured();
    for change in [password("second", 2), AddMember(admin("User:second"))] {
        cluster.change(&user("root"), change).unwrap();
    }
    let rule = may_read("User:a", "t");
    let changes = [
        AddRule(rule.clone()),
        RemoveRules(RuleFilter::default()),
        DeleteUser { user: "second".to_owned() },
        DeleteUser { user: "second".to_owned() },
        DeleteUser { user: "root".to_owned() },
    ];
    let decision = cluster.image.decide_alter_security(&user("root"), &changes, &cluster.policy);
    let results: Vec<_> = decision
        .response
        .into_iter()
        .map(|it| it.map(|it| it.removed_rules).map_err(|error| error.code()))
        .collect();
    assert_eq!(
        results,
        [Ok(vec![]), Ok(vec![rule]), Ok(vec![]), Err(ResourceNotFound), Err(PolicyViolation)]
    );
}

#[test]
fn a_rule_or_member_that_could_never_match_is_refused() {
    let mut cluster = Cluster::new();
    let long = "n".repeat(NAME_BYTES_MAX + 1);
    let principals = ["a", "user:a", "User:", "User: a", "User:a\r", "User:\u{feff}a", "Group:*"];
    let rules = principals.map(|it| may_read(it, "t")).into_iter().chain([
        may_read("User:a", ""),
        may_read("User:a", "t\n"),
        may_read("User:a", &long),
        may_read("User:a", "shop.*"),
        may_read("User:a", "a,b"),
        Rule { pattern: Pattern::Prefix, ..may_read("User:a", "*") },
        Rule {
            pattern: Pattern::Prefix,
            ..Rule::allowing("User:a", Operation::Read.on_group("*"))
        },
        Rule { resource: ResourceType::Cluster, ..may_read("User:a", "t") },
    ]);
    let members = ["User:*", "Role:other", "a"].map(admin).into_iter();
    let members = members.chain([Membership { role: "Role:admin".to_owned(), ..admin("User:a") }]);
    for change in rules.map(AddRule).chain(members.map(AddMember)) {
        assert_eq!(cluster.change(&user("a"), change.clone()), Err(InvalidRequest), "{change:?}");
    }
}

#[test]
fn an_unacceptable_credential_leaves_the_others_of_its_change_unset() {
    let mut cluster = Cluster::secured();
    let good = || credential(Sha512, 1).1;
    let with = |bad| SetCredentials {
        user: "a".to_owned(),
        credentials: vec![credential(Sha256, 1), bad],
    };
    for change in [
        with((Sha512, ScramCredential { iterations: 4095, ..good() })),
        with((Sha512, ScramCredential { iterations: 16_385, ..good() })),
        with((Sha512, ScramCredential { salt: Vec::new(), ..good() })),
        with((Sha512, credential(Sha256, 1).1)),
        with(credential(Sha256, 2)),
        password("", 1),
        password("*", 1),
        password("ANONYMOUS", 1),
    ] {
        assert_eq!(cluster.change(&user("root"), change), Err(UnacceptableCredential));
    }
}

#[test]
fn a_quota_fits_its_entity_and_is_above_zero() {
    use QuotaKind::{Connections, ProducerBytes, RequestTime};
    let mut cluster = Cluster::new();
    let mut alter = |entity: &QuotaEntity, rates: &[_], validate_only| {
        let change = AlterQuotas { entity: entity.clone(), rates: rates.to_vec(), validate_only };
        cluster.change(&user("a"), change)
    };
    let (client, address) = (QuotaEntity::ClientId(None), QuotaEntity::Address(None));
    for value in [0.0, -1.0, 1.5, f64::NAN, f64::INFINITY] {
        assert_eq!(alter(&client, &[(ProducerBytes, Some(value))], false), Err(InvalidRequest));
    }
    let half = (RequestTime, Some(0.5));
    assert_eq!(alter(&client, &[(Connections, Some(1.0))], false), Err(InvalidRequest));
    assert_eq!(alter(&address, &[half], false), Err(InvalidRequest));
    assert_eq!(alter(&client, &[half, half], false), Err(InvalidRequest));
    assert_eq!(alter(&QuotaEntity::User(Some(String::new())), &[half], false), Err(InvalidRequest));
    assert_eq!(alter(&client, &[half], true), Ok(false));
    assert_eq!(alter(&client, &[half], false), Ok(true));
    assert_eq!(alter(&client, &[half, (ProducerBytes, None)], false), Ok(false));
    assert_eq!(alter(&client, &[(RequestTime, None)], false), Ok(true));
    assert!(cluster.image.quotas().is_empty());
}

#[test]
fn one_request_makes_and_searches_only_so_many_rules() {
    let mut cluster = Cluster::new();
    let mut refusals = |changes: Vec<_>| {
        let decision = cluster.image.decide_alter_security(&user("a"), &changes, &cluster.policy);
        cluster.commit(&decision.records);
        decision
            .response
            .iter()
            .filter_map(|it| it.as_ref().err())
            .map(Error::code)
            .collect::<Vec<_>>()
    };
    let add = |number| AddRule(may_read("User:a", &format!("t{number}")));
    assert_eq!(refusals((0..10_001).map(add).collect()), [PolicyViolation]);
    let groups = RuleFilter { resource: Some(ResourceType::Group), ..RuleFilter::default() };
    assert_eq!(refusals(vec![RemoveRules(groups); 201]), [PolicyViolation]);
    let remove = |number| RemoveRules(RuleFilter::from(&may_read("User:a", &format!("t{number}"))));
    assert_eq!(refusals((0..1000).map(remove).collect()), []);
}

#[test]
fn only_rules_roles_and_the_mode_replace_the_access() {
    let mut cluster = Cluster::secured();
    let before = Arc::clone(cluster.image.access());
    cluster.change(&user("root"), password("a", 1)).unwrap();
    assert!(Arc::ptr_eq(&before, cluster.image.access()));
    cluster.change(&user("root"), AddRule(may_read("User:a", "t"))).unwrap();
    assert_eq!((before.rule_count(), cluster.image.access().rule_count()), (0, 1));
}
