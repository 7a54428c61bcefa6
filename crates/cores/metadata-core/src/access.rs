//! Authorization: ACLs ([`Rule`]), roles, the authorization mode, and the one function that checks a request (S5).
//!
//! [`Access::decide`] applies the first of these cases that matches:
//!
//! 1. A member of the role `admin` may do everything.
//! 2. A matching deny ACL refuses the request.
//! 3. A matching allow ACL permits it. Read, Write, Delete and Alter include Describe; AlterConfigs includes DescribeConfigs.
//! 4. With `allow.everyone.if.no.acl.found`, a resource that no ACL of any principal names is open.
//! 5. Everything else is refused.
//!
//! A client's ACLs are those of its principal, its groups, the roles of either, and `User:*`. ACLs are indexed by principal and then by
//! name, so a check looks only at those that name the resource.

mod change;
mod fact;
mod filter;
mod host;
mod pass;
mod quota;
mod rule;
#[cfg(test)]
mod tests;
mod verdict;

use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;

use thalweg_types::Identity;
use thalweg_types::access::{Operation, ResourceType, Right};

use crate::shared_map::SharedMap;
pub use change::{
    Altered, CredentialPolicy, ENTRIES_MAX, FirstUser, NAME_BYTES_MAX, Requester, SecurityChange,
    SecurityRefusal,
};
pub use fact::{SaltSecret, SecurityFact, SecurityKey};
pub use filter::{PatternFilter, RuleFilter};
pub use host::{Host, InvalidHost};
pub use pass::{Pass, PassHolder, PassKind};
pub use quota::{Quota, QuotaEntity, QuotaKind, Quotas, Rate};
pub use rule::{Pattern, Permission, Rule};
pub use verdict::Verdict;

/// The role whose members may do everything, like Kafka's super users.
pub const ADMIN_ROLE: &str = "admin";

/// As an ACL's principal: every client, including anonymous ones.
pub const EVERYONE: &str = "User:*";

/// As a literal name in an ACL: every resource of its type.
pub const WILDCARD: &str = "*";

/// Kafka's config that opens the resources that no ACL names.
pub const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";

/// Stores the audit log. See [`is_reserved_topic`](crate::is_reserved_topic).
pub const AUDIT_TOPIC: &str = "__audit";

/// The ACLs, roles and authorization mode of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Access {
    mode: Mode,
    is_unnamed_open: bool,
    /// By principal. No set is empty.
    rules: SharedMap<Arc<str>, Arc<Rules>>,
    /// The same ACLs in one set, to find out whether any of them names a resource.
    all_rules: Rules,
    /// Each with the principal of its role, `Role:NAME`.
    memberships: SharedMap<Membership, Arc<str>>,
}

/// ACLs in order of the resources that they name.
type Rules = SharedMap<Arc<Rule>, ()>;

/// Whether ACLs are enforced, in the whole cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, derive_more::Display)]
#[display("{}", self.name())]
pub enum Mode {
    #[default]
    Off,
    /// Everything is allowed, and refusals are only recorded.
    Rehearse,
    On,
}

/// A user or group has a role.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Membership {
    /// `User:NAME` or `Group:NAME`.
    pub member: String,
    /// Without `Role:`.
    pub role: String,
}

impl Access {
    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// Whether [`ALLOW_EVERYONE`] is on.
    pub fn is_unnamed_open(&self) -> bool {
        self.is_unnamed_open
    }

    /// Evaluates the ACLs, regardless of the mode. If the address is unknown, an ACL that names a host can deny but not allow.
    pub fn decide(
        &self,
        identity: &Identity,
        address: Option<IpAddr>,
        right: Right<'_>,
    ) -> Verdict {
        if self.is_admin(identity) {
            return Verdict::Admin;
        }
        let mut allowing = None;
        for rules in self.rules_for(identity) {
            let naming = naming(rules, right.resource, right.name);
            for rule in naming.filter(|rule| rule.covers(right.operation, address)) {
                match rule.permission {
                    Permission::Deny => return Verdict::Denied(Arc::clone(rule)),
                    Permission::Allow => allowing = allowing.or(Some(rule)),
                }
            }
        }
        match allowing {
            Some(rule) => Verdict::Allowed(Arc::clone(rule)),
            None if self.is_open(right.resource, right.name) => Verdict::Open,
            None => Verdict::NoRule,
        }
    }

    /// Whether there is any name, in use or not, on which [`Self::decide`] allows the operation (KIP-679).
    pub fn allows_on_any(
        &self,
        identity: &Identity,
        address: Option<IpAddr>,
        operation: Operation,
        resource: ResourceType,
    ) -> bool {
        let allows = |name: &str| {
            self.decide(identity, address, Right { operation, resource, name }).is_allowed()
        };
        let rules = self.rules_for(identity).flat_map(Rules::iter).map(|(rule, ())| rule);
        let mut allowing = rules.filter(|rule| {
            rule.resource == resource
                && rule.permission == Permission::Allow
                && rule.covers(operation, address)
        });
        // No ACL's name has a control character, so only an ACL that denies the whole prefix denies these names.
        self.is_admin(identity)
            || self.is_open(resource, "\0")
            || allowing.any(|rule| match rule.pattern {
                Pattern::Literal if rule.name == WILDCARD => allows("\0"),
                Pattern::Literal => allows(&rule.name),
                Pattern::Prefix => allows(&format!("{}\0", rule.name)),
            })
    }

    /// Whether the principal or one of its groups has the role `admin`, or is that role. No client is a role, but one may ask about it.
    pub fn is_admin(&self, identity: &Identity) -> bool {
        let is_role = |name: &str| name.strip_prefix("Role:") == Some(ADMIN_ROLE);
        names(identity).any(|name| is_role(name) || self.is_admin_member(name))
    }

    /// The matching ACLs, in order of resource.
    pub fn rules(&self, filter: &RuleFilter) -> Vec<&Rule> {
        let searched = self.searched_by(filter).map(|rule| &**rule);
        let mut rules: Vec<_> = searched.filter(|rule| filter.matches(rule)).collect();
        rules.sort_unstable();
        rules
    }

    pub fn rule_count(&self) -> usize {
        self.all_rules.len()
    }

    pub fn has_rule(&self, rule: &Rule) -> bool {
        self.all_rules.get(rule).is_some()
    }

    /// In order of member, then of role.
    pub fn memberships(&self) -> impl Iterator<Item = &Membership> {
        self.memberships.iter().map(|(membership, _)| membership)
    }

    pub fn has_membership(&self, membership: &Membership) -> bool {
        self.memberships.get(membership).is_some()
    }

    /// The names of the roles of a user or group, in order.
    pub fn roles_of<'a>(&'a self, member: &'a str) -> impl Iterator<Item = &'a str> {
        self.memberships_of(member).map(|(membership, _)| membership.role.as_str())
    }

    pub(crate) fn is_admin_member(&self, member: &str) -> bool {
        self.roles_of(member).any(|role| role == ADMIN_ROLE)
    }

    pub(crate) fn membership_count(&self) -> usize {
        self.memberships.len()
    }

    /// How many ACLs [`Self::rules`] looks at.
    pub(crate) fn search_cost(&self, filter: &RuleFilter) -> usize {
        match &filter.principal {
            Some(_) => self.searched_by(filter).count(),
            None => self.rule_count(),
        }
    }

    /// A superset of the ACLs that match. Tools remove ACLs one by one, so such an exact filter must not scan all of them.
    fn searched_by<'a: 'f, 'f>(
        &'a self,
        filter: &'f RuleFilter,
    ) -> Box<dyn Iterator<Item = &'a Arc<Rule>> + 'f> {
        let all = |rules: &'a Arc<Rules>| rules.iter().map(|(rule, ())| rule);
        let Some(principal) = &filter.principal else {
            return Box::new(self.rules.iter().flat_map(move |(_, rules)| all(rules)));
        };
        let own = self.rules.get(principal.as_str()).into_iter();
        match (filter.resource, filter.pattern, &filter.name) {
            (Some(resource), PatternFilter::Is(pattern), Some(name)) => Box::new(
                own.flat_map(move |it| targeting(it, (resource, pattern, name.as_bytes()))),
            ),
            _ => Box::new(own.flat_map(all)),
        }
    }

    /// As in Kafka, any ACL closes its resource, whatever its principal, host, operation and permission.
    fn is_open(&self, resource: ResourceType, name: &str) -> bool {
        self.is_unnamed_open && naming(&self.all_rules, resource, name).next().is_none()
    }

    fn memberships_of<'a>(
        &'a self,
        member: &'a str,
    ) -> impl Iterator<Item = &'a (Membership, Arc<str>)> {
        let following = self.memberships.seek(move |other| other.member.as_str() < member);
        following.take_while(move |(other, _)| other.member == member)
    }

    fn rules_for<'a>(&'a self, identity: &'a Identity) -> impl Iterator<Item = &'a Rules> {
        let memberships = names(identity).flat_map(|name| self.memberships_of(name));
        let principals = names(identity).chain(memberships.map(|(_, role)| &**role));
        principals.chain([EVERYONE]).filter_map(|name| self.rules.get(name)).map(|rules| &**rules)
    }

    // Facts -----------------------------------------------------------------------------------------------------------------------

    pub(crate) fn set_mode(&mut self, mode: Mode) {
        self.mode = mode;
    }

    pub(crate) fn set_unnamed_open(&mut self, is_open: bool) {
        self.is_unnamed_open = is_open;
    }

    pub(crate) fn add_rule(&mut self, rule: &Rule) {
        if self.has_rule(rule) {
            return;
        }
        let shared = Arc::new(rule.clone());
        self.all_rules.insert(Arc::clone(&shared), ());
        match self.rules.get_mut(rule.principal.as_str()) {
            Some(rules) => Arc::make_mut(rules).insert(shared, ()),
            None => {
                let mut rules = Rules::default();
                rules.insert(shared, ());
                self.rules.insert(rule.principal.as_str().into(), Arc::new(rules));
            }
        }
    }

    pub(crate) fn remove_rule(&mut self, rule: &Rule) {
        let Some(rules) = self.rules.get_mut(rule.principal.as_str()) else { return };
        Arc::make_mut(rules).remove(rule);
        self.all_rules.remove(rule);
        if rules.is_empty() {
            self.rules.remove(rule.principal.as_str());
        }
    }

    pub(crate) fn add_membership(&mut self, membership: &Membership) {
        self.memberships.insert(membership.clone(), format!("Role:{}", membership.role).into());
    }

    pub(crate) fn remove_membership(&mut self, membership: &Membership) {
        self.memberships.remove(membership);
    }
}

/// The principal and groups that a client has authenticated as.
fn names(identity: &Identity) -> impl Iterator<Item = &str> {
    std::iter::once(&identity.principal).chain(&identity.groups).map(|name| &**name)
}

/// The ACLs that apply to a resource: by its name, by the longest to the shortest prefix, and by `*`.
fn naming<'a>(
    rules: &'a Rules,
    resource: ResourceType,
    name: &'a str,
) -> impl Iterator<Item = &'a Arc<Rule>> {
    let with = move |pattern, name: &'a [u8]| targeting(rules, (resource, pattern, name));
    let longest = longest_prefix(rules, resource, name.as_bytes());
    let prefixes = std::iter::successors(longest, move |longer| {
        longest_prefix(rules, resource, longer.split_last()?.1)
    });
    with(Pattern::Literal, name.as_bytes())
        .chain(prefixes.flat_map(move |prefix| with(Pattern::Prefix, prefix)))
        .chain(with(Pattern::Literal, WILDCARD.as_bytes()))
}

/// The ACLs with exactly this resource type, pattern and name.
fn targeting<'a>(
    rules: &'a Rules,
    target: (ResourceType, Pattern, &[u8]),
) -> impl Iterator<Item = &'a Arc<Rule>> {
    let following = rules.seek(move |rule| rule.target() < target).map(|(rule, ())| rule);
    following.take_while(move |rule| rule.target() == target)
}

/// The longest prefix of `name` for which there is a prefixed ACL.
///
/// The last prefix that sorts at or before the name is either the answer, or agrees with the name at least as far as the answer does.
fn longest_prefix<'a>(
    rules: &Rules,
    resource: ResourceType,
    mut name: &'a [u8],
) -> Option<&'a [u8]> {
    loop {
        let nearest = rules.last_before(|rule| rule.target() <= (resource, Pattern::Prefix, name));
        let nearest = nearest.filter(|it| it.resource == resource && it.pattern == Pattern::Prefix);
        let prefix = nearest?.name.as_bytes();
        name = &name[..prefix.iter().zip(name).take_while(|(one, other)| one == other).count()];
        if name.len() == prefix.len() {
            return Some(name);
        }
    }
}

impl Mode {
    pub const ALL: [Self; 3] = [Self::Off, Self::Rehearse, Self::On];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Rehearse => "rehearse",
            Self::On => "on",
        }
    }
}

impl FromStr for Mode {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mode = Self::ALL.into_iter().find(|mode| mode.name() == text);
        mode.ok_or_else(|| format!("{text:?} is not one of: off, rehearse, on"))
    }
}
