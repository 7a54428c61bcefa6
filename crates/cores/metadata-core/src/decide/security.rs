//! Changes of users, ACLs, roles, quotas and the authorization mode.
//!
//! The node that took the request has checked the client's permission on the cluster (S7). This file guards the role `admin`, which no ACL
//! can grant. While authorization is on, only an admin may change the mode, the default without an ACL, that role's members, or an admin's
//! password. So a client with Alter on the cluster can write any ACL, as in Kafka, but cannot become an admin or lock admins out.

mod validate;

use std::sync::Arc;

use thalweg_types::{AgreedTime, Identity, ScramCredential, ScramMechanism};

use super::{Decision, ItemResult, Policy};
use crate::access::{
    ADMIN_ROLE, Altered, ENTRIES_MAX, Membership, Mode, QuotaEntity, QuotaKind, Requester,
    SecurityChange, SecurityFact, SecurityRefusal,
};
use crate::image::Image;
use crate::record::Record;

/// As in Kafka. With names of usual length, so many fit one log entry.
pub const FACTS_PER_REQUEST_MAX: usize = 10_000;

/// The most ACLs that one request's filters may be compared with. The controller handles no heartbeats during the search.
const RULES_SEARCHED_MAX: usize = 20 * ENTRIES_MAX;

/// Each role costs a lookup in every first decision about its member.
const ROLES_PER_MEMBER_MAX: usize = 100;

/// Thalweg derives a credential for each mechanism from one password, with salts of this length. Kafka's tools and librdkafka set one
/// mechanism at a time, with other lengths.
const OWN_SALT_BYTES: usize = 32;

/// A void pass stays listed this long after its end, for a gateway whose clock is behind.
const VOID_PASS_GRACE_MS: i64 = 3_600_000;

/// So many fit one log entry beside a request's own facts.
const PASS_REMOVALS_MAX: usize = 100;

type Facts = Result<Vec<SecurityFact>, SecurityRefusal>;

/// A request while it is decided.
struct Draft<'a> {
    /// With the accepted changes applied.
    image: Image,
    records: Vec<Record>,
    rules_searched: usize,
    requester: &'a Requester,
    policy: &'a Policy,
}

impl Image {
    /// One result for each change, in order.
    pub fn decide_alter_security(
        &self,
        requester: &Requester,
        changes: &[SecurityChange],
        policy: &Policy,
    ) -> Decision<Vec<ItemResult<Altered>>> {
        let image = self.clone();
        let mut draft = Draft { image, records: Vec::new(), rules_searched: 0, requester, policy };
        let response = changes.iter().map(|change| draft.decide(change)).collect();
        Decision { records: draft.records, response }
    }

    /// Removes the lists whose passes have all ended. It takes a few at a time, which is enough if it precedes each new entry.
    pub fn ended_passes_removed(&self, time: AgreedTime) -> Vec<Record> {
        let ended = self.void_passes().iter().filter(|(_, passes)| {
            passes.last().is_none_or(|last| time.ms_since(last.end) > VOID_PASS_GRACE_MS)
        });
        let removals = ended.take(PASS_REMOVALS_MAX).map(|(holder, _)| {
            SecurityFact::VoidPassesSet { holder: holder.clone(), passes: Vec::new() }
        });
        removals.map(Record::Security).collect()
    }

    /// The facts that initialise security: the cluster's secret and the policy's first user as an admin, unless they exist. A new cluster
    /// with a first user also begins with authorization on.
    pub(super) fn first_security(&self, policy: &Policy) -> Vec<Record> {
        let Some(credentials) = &policy.credentials else {
            return Vec::new();
        };
        let Some(first) = credentials.first_user.as_ref().filter(|it| !self.has_user(&it.name))
        else {
            // The console's sessions need it, also if all users have tokens.
            let secret = SecurityFact::SaltSecretSet(credentials.new_salt_secret.clone());
            return self
                .salt_secret()
                .is_none()
                .then_some(Record::Security(secret))
                .into_iter()
                .collect();
        };
        let Ok(mut facts) = self.credentials_set(&first.name, &first.credentials, policy) else {
            // A controller does not start with a first user that is invalid.
            return Vec::new();
        };
        let (member, role) = (format!("User:{}", first.name), ADMIN_ROLE.to_owned());
        facts.push(SecurityFact::MemberAdded(Membership { member, role }));
        if self.cluster_id().is_none() {
            facts.push(SecurityFact::ModeSet(Mode::On));
        }
        facts.into_iter().map(Record::Security).collect()
    }

    /// The facts of a change, if it is valid. Facts that would change nothing are left out.
    fn facts_of(&self, change: &SecurityChange, policy: &Policy) -> Facts {
        let access = self.access();
        let unless = |is_so: bool, fact| Ok(if is_so { Vec::new() } else { vec![fact] });
        match change {
            SecurityChange::AddRule(rule) => {
                validate::rule(rule)?;
                unless(access.has_rule(rule), SecurityFact::RuleAdded(rule.clone()))
            }
            SecurityChange::RemoveRules(filter) => {
                let rules = access.rules(filter).into_iter().cloned();
                Ok(rules.map(SecurityFact::RuleRemoved).collect())
            }
            SecurityChange::SetCredentials { user, credentials } => {
                self.credentials_set(user, credentials, policy)
            }
            SecurityChange::DeleteCredential { user, mechanism } => {
                validate::user(user)?;
                let (user, mechanism) = (user.clone(), *mechanism);
                match self.credential(&user, mechanism) {
                    Some(_) => {
                        let twins = self.twins_removed(&user, &[mechanism]);
                        Ok([vec![SecurityFact::CredentialRemoved { user, mechanism }], twins]
                            .concat())
                    }
                    None => Err(SecurityRefusal::UnknownCredential { user, mechanism }),
                }
            }
            SecurityChange::DeleteUser { user } => self.user_deleted(user),
            SecurityChange::AddMember(it) => {
                validate::membership(it)?;
                unless(access.has_membership(it), SecurityFact::MemberAdded(it.clone()))
            }
            SecurityChange::RemoveMember(it) => {
                validate::membership(it)?;
                unless(!access.has_membership(it), SecurityFact::MemberRemoved(it.clone()))
            }
            SecurityChange::SetMode(mode) => {
                unless(access.mode() == *mode, SecurityFact::ModeSet(*mode))
            }
            SecurityChange::SetUnnamedOpen(it) => {
                unless(access.is_unnamed_open() == *it, SecurityFact::UnnamedOpenSet(*it))
            }
            SecurityChange::AlterQuotas { entity, rates, validate_only } => {
                let facts = self.quotas_set(entity, rates)?;
                Ok(if *validate_only { Vec::new() } else { facts })
            }
            SecurityChange::VoidPass(holder, pass) => {
                let listed = self.void_passes().get(holder).map(Vec::as_slice).unwrap_or_default();
                let (holder, passes) = (holder.clone(), pass.added_to(listed));
                unless(pass.is_void_by(listed), SecurityFact::VoidPassesSet { holder, passes })
            }
        }
    }

    fn credentials_set(
        &self,
        user: &str,
        credentials: &[(ScramMechanism, ScramCredential)],
        policy: &Policy,
    ) -> Facts {
        validate::credentials(user, credentials)?;
        let policy = policy.credentials.as_ref().ok_or(SecurityRefusal::UnprotectedNetwork)?;
        let secret = self.salt_secret().is_none().then(|| policy.new_salt_secret.clone());
        let set = credentials.iter().map(|(mechanism, credential)| SecurityFact::CredentialSet {
            user: user.to_owned(),
            mechanism: *mechanism,
            credential: Arc::new(credential.clone()),
        });
        let changed: Vec<_> = credentials.iter().map(|(mechanism, _)| *mechanism).collect();
        let twins = self.twins_removed(user, &changed);
        Ok(secret.map(SecurityFact::SaltSecretSet).into_iter().chain(set).chain(twins).collect())
    }

    /// S4: when a credential is replaced or deleted, those that Thalweg derived from the same password go too. They would still accept it.
    fn twins_removed(&self, user: &str, changed: &[ScramMechanism]) -> Vec<SecurityFact> {
        if changed.iter().all(|mechanism| self.credential(user, *mechanism).is_none()) {
            return Vec::new();
        }
        let others = self.credentials(user).filter(|(mechanism, _)| !changed.contains(mechanism));
        others
            .filter(|(_, credential)| credential.salt.len() == OWN_SALT_BYTES)
            .map(|(mechanism, _)| SecurityFact::CredentialRemoved { user: user.into(), mechanism })
            .collect()
    }

    fn user_deleted(&self, user: &str) -> Facts {
        validate::user(user)?;
        if !self.has_user(user) {
            return Err(SecurityRefusal::UnknownUser(user.to_owned()));
        }
        let credentials = self.credentials(user).map(|(mechanism, _)| {
            SecurityFact::CredentialRemoved { user: user.to_owned(), mechanism }
        });
        let member = format!("User:{user}");
        let memberships = self.access().roles_of(&member).map(|role| {
            SecurityFact::MemberRemoved(Membership { member: member.clone(), role: role.into() })
        });
        Ok(credentials.chain(memberships).collect())
    }

    fn quotas_set(&self, entity: &QuotaEntity, rates: &[(QuotaKind, Option<f64>)]) -> Facts {
        let rates = validate::quotas(entity, rates)?.into_iter();
        let changed = rates.filter(|(kind, rate)| self.quotas().get(entity, *kind) != *rate);
        let fact = |(kind, rate)| SecurityFact::QuotaSet { entity: entity.clone(), kind, rate };
        Ok(changed.map(fact).collect())
    }

    /// Describes the action of a fact that only an admin may write while authorization is on. `None` for other facts.
    fn reserved_action(&self, fact: &SecurityFact) -> Option<&'static str> {
        match fact {
            SecurityFact::ModeSet(_) => Some("change the authorization mode"),
            SecurityFact::UnnamedOpenSet(_) => Some("open or close resources that no ACL names"),
            SecurityFact::MemberAdded(it) | SecurityFact::MemberRemoved(it) => {
                (it.role == ADMIN_ROLE).then_some("change the members of that role")
            }
            SecurityFact::CredentialSet { user, .. }
            | SecurityFact::CredentialRemoved { user, .. } => {
                let is_admin = self.access().is_admin_member(&format!("User:{user}"));
                is_admin.then_some("change an admin's password")
            }
            SecurityFact::SaltSecretSet(_)
            | SecurityFact::RuleAdded(_)
            | SecurityFact::RuleRemoved(_)
            | SecurityFact::QuotaSet { .. }
            | SecurityFact::VoidPassesSet { .. } => None,
        }
    }

    /// Only password users and the requester count, because the cluster cannot know who else can present a certificate or token.
    fn has_admin_who_can_log_in(&self, requester: &Requester) -> bool {
        let admins = self.access().memberships().filter(|it| it.role == ADMIN_ROLE);
        let mut users = admins.filter_map(|it| it.member.strip_prefix("User:"));
        (requester.is_passwordless && self.access().is_admin(&requester.identity))
            || users.any(|user| self.has_user(user))
    }

    /// Refuses a fact that would add one entry too many.
    fn check_room(&self, fact: &SecurityFact) -> Result<(), SecurityRefusal> {
        let access = self.access();
        let (count, what) = match fact {
            SecurityFact::RuleAdded(_) => (access.rule_count(), "rules"),
            SecurityFact::MemberAdded(it) => {
                let roles = access.roles_of(&it.member).count();
                at_most(roles + 1, ROLES_PER_MEMBER_MAX, "roles of one member")?;
                (access.membership_count(), "role memberships")
            }
            SecurityFact::CredentialSet { user, .. } if !self.has_user(user) => {
                (self.credential_count(), "credentials")
            }
            SecurityFact::QuotaSet { entity, kind, rate: Some(_) }
                if self.quotas().get(entity, *kind).is_none() =>
            {
                (self.quotas().len(), "quotas")
            }
            SecurityFact::VoidPassesSet { holder, .. }
                if self.void_passes().get(holder).is_none() =>
            {
                (self.void_passes().len(), "recent users of the console")
            }
            _ => return Ok(()),
        };
        at_most(count + 1, ENTRIES_MAX, what)
    }
}

impl Draft<'_> {
    fn decide(&mut self, change: &SecurityChange) -> ItemResult<Altered> {
        if let SecurityChange::RemoveRules(filter) = change {
            self.rules_searched += self.image.access().search_cost(filter);
            let what = "rules compared with the filters of one request";
            at_most(self.rules_searched, RULES_SEARCHED_MAX, what)?;
        }
        // A request that deletes both credentials finds the second gone with the first.
        if let SecurityChange::DeleteCredential { user, mechanism } = change {
            let removed =
                SecurityFact::CredentialRemoved { user: user.clone(), mechanism: *mechanism };
            if self.records.last() == Some(&Record::Security(removed)) {
                return Ok(Altered { is_changed: true, removed_rules: Vec::new() });
            }
        }
        let facts = self.image.facts_of(change, self.policy)?;
        let records: Vec<_> = facts.iter().cloned().map(Record::Security).collect();
        self.image.check_levels(&records)?;
        at_most(self.records.len() + facts.len(), FACTS_PER_REQUEST_MAX, "changes in one request")?;
        facts.iter().try_for_each(|fact| self.image.check_room(fact))?;
        self.check_admins(&facts, &records)?;
        self.image.take_in(&records);
        self.records.extend(records);

        let is_changed = !facts.is_empty();
        let removed_rules = facts.into_iter().filter_map(|fact| match fact {
            SecurityFact::RuleRemoved(rule) => Some(rule),
            _ => None,
        });
        Ok(Altered { is_changed, removed_rules: removed_rules.collect() })
    }

    fn check_admins(
        &self,
        facts: &[SecurityFact],
        records: &[Record],
    ) -> Result<(), SecurityRefusal> {
        let Some(action) = facts.iter().find_map(|fact| self.image.reserved_action(fact)) else {
            return Ok(());
        };
        let identity = &self.requester.identity;
        let (access, principal) = (self.image.access(), identity.principal.to_string());
        let is_turned_on = facts.contains(&SecurityFact::ModeSet(Mode::On));
        let is_anonymous = identity.principal == Identity::anonymous().principal;
        if is_turned_on && (is_anonymous || !access.is_admin(identity)) {
            return Err(SecurityRefusal::NoAuthenticatedAdmin(principal));
        }
        if access.mode() == Mode::On && !access.is_admin(identity) {
            return Err(SecurityRefusal::NotAdmin { principal, action });
        }
        let takes_away = |fact: &SecurityFact| {
            matches!(fact, SecurityFact::MemberRemoved(_) | SecurityFact::CredentialRemoved { .. })
        };
        let may_lock_out =
            is_turned_on || access.mode() == Mode::On && facts.iter().any(takes_away);
        if may_lock_out && !self.image.with(records).has_admin_who_can_log_in(self.requester) {
            return Err(SecurityRefusal::LastAdmin);
        }
        Ok(())
    }
}

fn at_most(count: usize, max: usize, what: &'static str) -> Result<(), SecurityRefusal> {
    if count > max { Err(SecurityRefusal::TooMany { what, max }) } else { Ok(()) }
}
