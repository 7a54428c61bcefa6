//! Decisions, compared with a model that goes through all rules.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::*;
use crate::{Image, Position, Record};

const MEMBERS: &[&str] = &["User:a", "User:b", "Group:g"];
const PRINCIPALS: &[&str] = &["User:a", "User:b", "User:*", "Group:g", "Role:r", "Role:s"];
const ROLES: &[&str] = &["r", "r", "r", "s", "s", "s", "admin"];
/// Some are prefixes of others, and the two accented letters share their first byte.
const NAMES: &[&str] = &["*", "a", "aa", "ab", "aba", "abb", "b", "ba", "aé", "aè"];
const HOSTS: &[&str] = &["*", "*", "*", "10.0.0.1", "10.0.0.0/8"];
const RESOURCES: &[ResourceType] = &[ResourceType::Topic, ResourceType::Group];
const OPERATIONS: &[Operation] = &[
    Operation::All,
    Operation::Read,
    Operation::Create,
    Operation::Describe,
    Operation::AlterConfigs,
    Operation::DescribeConfigs,
];

#[derive(Debug, Default)]
struct Model {
    rules: BTreeSet<Rule>,
    memberships: BTreeSet<Membership>,
    is_unnamed_open: bool,
}

#[derive(Debug, Clone)]
enum Step {
    AddRule(Rule),
    RemoveRule(Index),
    /// Usually one that is not there.
    RemoveThisRule(Rule),
    AddMember(Membership),
    RemoveMember(Membership),
    SetUnnamedOpen(bool),
}

#[derive(Debug, Clone)]
struct Question {
    identity: Identity,
    address: Option<IpAddr>,
    operation: Operation,
    resource: ResourceType,
}

impl Model {
    fn take(&mut self, step: Step) -> Option<SecurityFact> {
        Some(match step {
            Step::AddRule(rule) => {
                self.rules.insert(rule.clone());
                SecurityFact::RuleAdded(rule)
            }
            Step::RemoveRule(index) => {
                let rule = self.rules.iter().nth(index.index(self.rules.len().max(1)))?.clone();
                return self.take(Step::RemoveThisRule(rule));
            }
            Step::RemoveThisRule(rule) => {
                self.rules.remove(&rule);
                SecurityFact::RuleRemoved(rule)
            }
            Step::AddMember(membership) => {
                self.memberships.insert(membership.clone());
                SecurityFact::MemberAdded(membership)
            }
            Step::RemoveMember(membership) => {
                self.memberships.remove(&membership);
                SecurityFact::MemberRemoved(membership)
            }
            Step::SetUnnamedOpen(is_open) => {
                self.is_unnamed_open = is_open;
                SecurityFact::UnnamedOpenSet(is_open)
            }
        })
    }

    /// Every verdict that is right.
    fn verdicts(&self, question: &Question, name: &str) -> Vec<Verdict> {
        let Question { identity, address, operation, resource } = question;
        let mut principals: Vec<_> = identity.groups.iter().map(ToString::to_string).collect();
        principals.extend([identity.principal.to_string(), "User:*".to_owned()]);
        for Membership { member, role } in &self.memberships {
            if principals.contains(member) {
                principals.push(format!("Role:{role}"));
            }
        }
        if principals.contains(&"Role:admin".to_owned()) {
            return vec![Verdict::Admin];
        }
        let names_it = |rule: &Rule| {
            rule.resource == *resource
                && match rule.pattern {
                    Pattern::Literal => rule.name == name || rule.name == "*",
                    Pattern::Prefix => name.starts_with(&rule.name),
                }
        };
        if self.is_unnamed_open && !self.rules.iter().any(names_it) {
            return vec![Verdict::Open];
        }
        let matching = |permission, operations: &[Operation]| {
            let rules = self.rules.iter().filter(|rule| {
                let has_host = match (rule.host.as_str(), address.map(|it| it.to_string())) {
                    ("*", _) => true,
                    (_, None) => permission == Permission::Deny,
                    ("10.0.0.0/8", Some(address)) => address.starts_with("10."),
                    (host, Some(address)) => host == address,
                };
                rule.permission == permission
                    && principals.contains(&rule.principal)
                    && operations.contains(&rule.operation)
                    && names_it(rule)
                    && has_host
            });
            rules.cloned().map(Arc::new).collect::<Vec<_>>()
        };
        let denying = matching(Permission::Deny, &[*operation, Operation::All]);
        let implying = match operation {
            Operation::Describe => Operation::Read,
            Operation::DescribeConfigs => Operation::AlterConfigs,
            other => *other,
        };
        let allowing = matching(Permission::Allow, &[*operation, implying, Operation::All]);
        match (denying.is_empty(), allowing.is_empty()) {
            (false, _) => denying.into_iter().map(Verdict::Denied).collect(),
            (true, false) => allowing.into_iter().map(Verdict::Allowed).collect(),
            (true, true) => vec![Verdict::NoRule],
        }
    }
}

fn any_rule() -> impl Strategy<Value = Rule> {
    let target =
        (select(RESOURCES), select(&[Pattern::Literal, Pattern::Prefix][..]), select(NAMES));
    let permission = select(&[Permission::Allow, Permission::Allow, Permission::Deny][..]);
    (target, select(PRINCIPALS), select(HOSTS), select(OPERATIONS), permission).prop_map(
        |((resource, pattern, name), principal, host, operation, permission)| Rule {
            resource,
            pattern,
            name: name.to_owned(),
            principal: principal.to_owned(),
            host: host.parse().unwrap(),
            operation,
            permission,
        },
    )
}

fn any_step() -> impl Strategy<Value = Step> {
    let membership = || {
        (select(MEMBERS), select(ROLES))
            .prop_map(|(member, role)| Membership { member: member.into(), role: role.into() })
    };
    prop_oneof![
        6 => any_rule().prop_map(Step::AddRule),
        5 => any::<Index>().prop_map(Step::RemoveRule),
        1 => any_rule().prop_map(Step::RemoveThisRule),
        1 => membership().prop_map(Step::AddMember),
        1 => membership().prop_map(Step::RemoveMember),
        2 => any::<bool>().prop_map(Step::SetUnnamedOpen),
    ]
}

fn any_question() -> impl Strategy<Value = Question> {
    let address = prop::option::of(select(&["10.0.0.1", "10.0.0.2", "11.0.0.1"][..]));
    let who = (select(&["a", "b", "c"][..]), any::<bool>());
    (who, address, select(&OPERATIONS[1..]), select(RESOURCES)).prop_map(
        |((user, has_group), address, operation, resource)| {
            let groups = has_group.then(|| "Group:g".into()).into_iter().collect();
            let address = address.map(|it| it.parse().unwrap());
            Question {
                identity: Identity { groups, ..Identity::user(user) },
                address,
                operation,
                resource,
            }
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn decisions_agree_with_a_search_of_all_rules_while_rules_come_and_go(
        // Many rules leave no resource unnamed.
        first in prop_oneof![0..6usize, 0..120usize].prop_flat_map(|count| prop::collection::vec(any_rule(), count)),
        steps in prop::collection::vec((any_step(), any_question()), 40),
    ) {
        let (mut model, mut image, mut stored) = (Model::default(), Image::default(), BTreeMap::new());
        let first = first.into_iter().map(|rule| (Step::AddRule(rule), None));
        for (step, question) in first.chain(steps.into_iter().map(|(step, it)| (step, Some(it)))) {
            let Some(record) = model.take(step).map(Record::Security) else { continue };
            image.apply(Position::START, &record);
            match image.record_at(&record.key()) {
                Some(current) => stored.insert(record.key().to_bytes(), current),
                None => stored.remove(&record.key().to_bytes()),
            };
            let Some(question) = question else { continue };
            let Question { identity, address, operation, resource } = question.clone();
            let mut is_any_allowed = false;
            // The names that end in z stand for those that only prefixes and `*` match.
            for name in NAMES.iter().flat_map(|name| [name.to_string(), format!("{name}z")]).chain(["z".into()]) {
                let right = Right { operation, resource, name: &name };
                let verdict = image.access().decide(&identity, address, right);
                prop_assert!(model.verdicts(&question, &name).contains(&verdict), "{right}: {verdict:?}");
                is_any_allowed |= verdict.is_allowed();
            }
            prop_assert_eq!(image.access().allows_on_any(&identity, address, operation, resource), is_any_allowed);
        }
        prop_assert!(image.access().rules(&RuleFilter::default()).into_iter().eq(&model.rules));
        prop_assert_eq!(image.access().rule_count(), model.rules.len());
        prop_assert_eq!(&Image::restore(Position::START, stored.values()), &image);
        prop_assert_eq!(&Image::restore(Position::START, &image.to_records()), &image);
    }
}

fn access_with(rules: &[Rule]) -> Access {
    let mut access = Access::default();
    rules.iter().for_each(|rule| access.add_rule(rule));
    access
}

#[test]
fn an_allowed_operation_implies_only_what_it_does_in_kafka() {
    use Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    let implied = [Read, Write, Delete, Alter].map(|it| (it, Describe));
    for (given, asked) in Operation::ALL.iter().flat_map(|it| Operation::ALL.map(|to| (*it, to))) {
        let access = access_with(&[Rule::allowing("User:a", given.on_topic("t"))]);
        let expected = [All, asked].contains(&given)
            || implied.contains(&(given, asked))
            || (given, asked) == (AlterConfigs, DescribeConfigs);
        let verdict = access.decide(&Identity::user("a"), None, asked.on_topic("t"));
        assert_eq!(verdict.is_allowed(), expected, "{given} for {asked}");
    }
}

#[test]
fn a_verdict_names_the_deciding_rule_or_the_missing_one() {
    let deny = Rule {
        pattern: Pattern::Prefix,
        host: "10.0.0.0/8".parse().unwrap(),
        permission: Permission::Deny,
        ..Rule::allowing(EVERYONE, Operation::All.on_topic("pay"))
    };
    let (access, alice) = (access_with(&[deny]), Identity::user("alice"));
    let explain = |right| access.decide(&alice, None, right).explain(&alice, right);
    assert_eq!(
        explain(Operation::Read.on_topic("payments")),
        "User:alice may not Read on topic \"payments\", by the ACL: deny User:* All on every \
         topic starting with \"pay\" from 10.0.0.0/8"
    );
    assert_eq!(
        explain(Operation::Alter.on_cluster()),
        "User:alice may not Alter on the cluster: no ACL allows it, such as: allow User:alice \
         Alter on the cluster"
    );
}

#[test]
fn a_filter_compares_names_as_its_pattern_says() {
    let literal = |name| Rule::allowing("User:a", Operation::Read.on_topic(name));
    let prefix = |name| Rule { pattern: Pattern::Prefix, ..literal(name) };
    let rules = [literal("*"), literal("a"), literal("ab"), prefix("a"), prefix("ab"), prefix("b")];
    let access = access_with(&rules);
    for (pattern, name, expected) in [
        (PatternFilter::Any, Some("ab"), &[2, 4][..]),
        (PatternFilter::Match, Some("ab"), &[0, 2, 3, 4]),
        (PatternFilter::Match, None, &[0, 1, 2, 3, 4, 5]),
        (PatternFilter::Is(Pattern::Literal), Some("ab"), &[2]),
        (PatternFilter::Is(Pattern::Prefix), None, &[3, 4, 5]),
    ] {
        let filter = RuleFilter { pattern, name: name.map(Into::into), ..RuleFilter::default() };
        let expected: Vec<_> = expected.iter().map(|index| &rules[*index]).collect();
        assert_eq!(access.rules(&filter), expected, "{filter:?}");
    }
}

#[test]
fn a_filter_finds_a_host_in_any_spelling() {
    let any_host = Rule::allowing("User:a", Operation::Read.on_topic("t"));
    let from = |host: &str| Rule { host: host.parse().unwrap(), ..any_host.clone() };
    let access = access_with(&[any_host.clone(), from("0:0:0:0:0:0:0:1")]);
    assert_eq!(access.rules(&RuleFilter::from(&from("::1"))), [&from("0:0:0:0:0:0:0:1")]);
    assert_eq!(access.rules(&RuleFilter::from(&any_host)), [&any_host]);
}

#[test]
fn the_most_specific_quota_counts_and_a_default_is_not_shared() {
    use QuotaEntity::{ClientId, User, UserAndClientId};
    let (user, id) = (|| Some("u".to_owned()), || Some("c".to_owned()));
    let from_the_least_specific = [
        (ClientId(None), ClientId(id())),
        (ClientId(id()), ClientId(id())),
        (User(None), User(user())),
        (UserAndClientId(None, None), UserAndClientId(user(), id())),
        (UserAndClientId(None, id()), UserAndClientId(user(), id())),
        (User(user()), User(user())),
        (UserAndClientId(user(), None), UserAndClientId(user(), id())),
        (UserAndClientId(user(), id()), UserAndClientId(user(), id())),
    ];
    let mut quotas = Quotas::default();
    for (value, (entity, shared_by)) in (1_u8..).zip(from_the_least_specific) {
        let rate = Rate::new(value.into()).unwrap();
        quotas.set(&entity, QuotaKind::ConsumerBytes, Some(rate));
        let quota = quotas.of_client("u", "c", QuotaKind::ConsumerBytes);
        assert_eq!(quota, Some(Quota { shared_by, rate }));
    }
    assert_eq!(quotas.of_client("u", "c", QuotaKind::ProducerBytes), None);
    assert_eq!(QuotaKind::ALL.map(|kind| quotas.has(kind)), [false, true, false, false, false]);
}
