//! Turns the refusals recorded in dry-run mode into the fewest literal ACLs that would have allowed those requests.
//!
//! The client chose the names in the events. So no ACL is suggested for a name that would act as a wildcard.

use std::collections::BTreeMap;

use thalweg_metadata_core::access::{Access, Rule, SecurityFact, Verdict, WILDCARD};
use thalweg_metadata_core::{Image, Record};
use thalweg_types::Identity;
use thalweg_types::access::{Operation, ResourceType, Right};

use crate::event::Kind;
use crate::record::Entry;

const SUGGESTIONS_MAX: usize = 10_000;

/// Takes audit events, and keeps those of one principal that the ACLs still refuse.
#[derive(Debug)]
pub struct Suggestions<'a> {
    access: &'a Access,
    principal: &'a str,
    /// For each needed ACL: how often it was needed, and the ACL that denies it, if any.
    needed: BTreeMap<Rule, (u64, Option<Rule>)>,
    is_incomplete: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Suggestion {
    pub rule: Rule,
    pub count: u64,
    /// While this deny ACL exists, `rule` does not help.
    pub denied_by: Option<Rule>,
}

impl<'a> Suggestions<'a> {
    pub fn new(access: &'a Access, principal: &'a str) -> Self {
        Self { access, principal, needed: BTreeMap::new(), is_incomplete: false }
    }

    pub fn take(&mut self, Entry { event, count, .. }: &Entry) {
        self.is_incomplete |= event.is(Kind::Lost);
        let is_own = event.is(Kind::Rehearsed) && event.principal == self.principal;
        let Some(right) = event.right().filter(|_| is_own) else { return };
        let groups = event.groups.iter().map(|group| group.as_str().into()).collect();
        let identity = Identity { groups, ..Identity::named(self.principal) };
        let host = event.host.parse().ok();
        let denied_by = match self.access.decide(&identity, host, right) {
            Verdict::Admin | Verdict::Allowed(_) | Verdict::Open => return,
            _ if allows_idempotence(self.access, &identity, host, right) => return,
            Verdict::Denied(rule) => Some(Rule::clone(&rule)),
            Verdict::NoRule => None,
        };
        let rule = Rule::allowing(self.principal, right);
        let is_literal = right.name != WILDCARD && !self.principal.ends_with(":*");
        let has_room = self.needed.len() < SUGGESTIONS_MAX || self.needed.contains_key(&rule);
        if !is_literal || event.is_name_cut() || !has_room {
            self.is_incomplete = true;
            return;
        }
        let needed = self.needed.entry(rule).or_default();
        *needed = (needed.0.saturating_add(*count), denied_by);
    }

    /// Whether the principal may have needed more than is suggested.
    pub fn is_incomplete(&self) -> bool {
        self.is_incomplete
    }

    /// Leaves out ACLs that other suggestions imply, such as Describe beside Read. Evaluating the ACLs on a trial image decides that (S5).
    pub fn finish(self) -> Vec<Suggestion> {
        use Operation::{Describe, DescribeConfigs, IdempotentWrite};
        let mut needed: Vec<_> = self.needed.into_iter().collect();
        needed.sort_by_key(|(rule, _)| {
            matches!(rule.operation, Describe | DescribeConfigs | IdempotentWrite)
        });
        let (identity, mut trial) = (Identity::named(self.principal), Image::default());
        let mut suggestions = Vec::new();
        for (rule, (count, denied_by)) in needed {
            let right =
                Right { operation: rule.operation, resource: rule.resource, name: &rule.name };
            if denied_by.is_none() {
                let access = trial.access();
                if access.decide(&identity, None, right).is_allowed()
                    || allows_idempotence(access, &identity, None, right)
                {
                    continue;
                }
                let added = Record::Security(SecurityFact::RuleAdded(rule.clone()));
                trial.apply(trial.position(), &added);
            }
            suggestions.push(Suggestion { rule, count, denied_by });
        }
        suggestions.sort_by(|one, other| one.rule.cmp(&other.rule));
        suggestions
    }
}

/// A client that may write to any topic needs no IdempotentWrite (KIP-679).
fn allows_idempotence(
    access: &Access,
    identity: &Identity,
    host: Option<std::net::IpAddr>,
    right: Right<'_>,
) -> bool {
    right.operation == Operation::IdempotentWrite
        && access.allows_on_any(identity, host, Operation::Write, ResourceType::Topic)
}

#[cfg(test)]
mod tests {
    use thalweg_metadata_core::access::Permission;
    use thalweg_types::access::Operation::{Describe, IdempotentWrite, Read, Write};
    use thalweg_types::{Caller, Timestamp};

    use super::*;
    use crate::event::Event;
    use crate::record::{Chain, Counted};

    fn entry(kind: Kind, user: &str, right: Right<'_>) -> Entry {
        let identity = Identity { groups: vec!["Group:shop".into()], ..Identity::user(user) };
        let event = Event::by(kind, &Caller { identity, ..Caller::local() }).needing(right);
        let counted = Counted { time: Timestamp(0), count: 2, event };
        Entry::decode(&Chain::new("a".into(), 1).append(counted)).unwrap()
    }

    fn suggest(rules: &[Rule], entries: &[Entry]) -> (Vec<Suggestion>, bool) {
        let mut image = Image::default();
        for rule in rules {
            image.apply(image.position(), &Record::Security(SecurityFact::RuleAdded(rule.clone())));
        }
        let mut suggestions = Suggestions::new(image.access(), "User:ann");
        entries.iter().for_each(|entry| suggestions.take(entry));
        let is_incomplete = suggestions.is_incomplete();
        (suggestions.finish(), is_incomplete)
    }

    #[test]
    fn only_what_is_still_missing_is_suggested() {
        let own = [
            IdempotentWrite.on_cluster(),
            Describe.on_topic("orders"),
            Write.on_topic("orders"),
            Write.on_topic("orders"),
            Describe.on_topic("prices"),
            Read.on_topic("prices"),
            Read.on_group("by-the-group"),
        ];
        let mut entries = own.map(|right| entry(Kind::Rehearsed, "ann", right)).to_vec();
        entries.push(entry(Kind::Rehearsed, "bob", Read.on_topic("of-another")));
        entries.push(entry(Kind::Refused, "ann", Read.on_topic("really-refused")));
        let deny = Rule::allowing("User:*", Read.on_topic("prices"));
        let deny = Rule { permission: Permission::Deny, ..deny };
        let rules = [Rule::allowing("Group:shop", Read.on_group("by-the-group")), deny.clone()];

        let expected = [
            (Write.on_topic("orders"), 4, None),
            (Read.on_topic("prices"), 2, Some(deny)),
            (Describe.on_topic("prices"), 2, None),
        ];
        let expected = expected.map(|(right, count, denied_by)| Suggestion {
            rule: Rule::allowing("User:ann", right),
            count,
            denied_by,
        });
        assert_eq!(suggest(&rules, &entries), (expected.to_vec(), false));
    }

    #[test]
    fn a_client_cannot_earn_more_than_it_used() {
        for name in ["*", &"x".repeat(300)] {
            let entries = [entry(Kind::Rehearsed, "ann", Read.on_group(name))];
            assert_eq!(suggest(&[], &entries), (Vec::new(), true));
        }
    }
}
