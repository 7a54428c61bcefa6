//! Users, ACLs, roles, quotas and void passes.

use std::sync::Arc;

use thalweg_types::{ScramCredential, ScramMechanism};

use super::Image;
use crate::access::{
    Access, Mode, Pass, PassHolder, Quotas, RuleFilter, SaltSecret, SecurityFact, SecurityKey,
};
use crate::shared_map::SharedMap;

/// The part of an image that [`SecurityFact`]s build.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Security {
    access: Arc<Access>,
    credentials: Arc<SharedMap<(String, ScramMechanism), Arc<ScramCredential>>>,
    salt_secret: Option<SaltSecret>,
    quotas: Arc<Quotas>,
    /// No list is empty.
    void_passes: Arc<SharedMap<PassHolder, Vec<Pass>>>,
}

impl Image {
    /// The [`Arc`] is replaced only when something that affects authorization changes, or after a snapshot.
    pub fn access(&self) -> &Arc<Access> {
        &self.security.access
    }

    /// The [`Arc`] is replaced only when a quota changes, or after a snapshot.
    pub fn quotas(&self) -> &Arc<Quotas> {
        &self.security.quotas
    }

    pub fn credential(
        &self,
        user: &str,
        mechanism: ScramMechanism,
    ) -> Option<&Arc<ScramCredential>> {
        self.security.credential(user, mechanism)
    }

    /// In order of mechanism. Empty if there is no such user.
    pub fn credentials<'a>(
        &'a self,
        user: &'a str,
    ) -> impl Iterator<Item = (ScramMechanism, &'a Arc<ScramCredential>)> {
        let mechanisms = ScramMechanism::ALL.into_iter();
        mechanisms.filter_map(move |mechanism| Some((mechanism, self.credential(user, mechanism)?)))
    }

    /// The users that have a credential, in order of name.
    pub fn users(&self) -> impl Iterator<Item = &str> {
        let mut previous = None;
        let names = self.security.credentials.iter().map(|((user, _), _)| user.as_str());
        names.filter(move |name| previous.replace(*name) != Some(*name))
    }

    pub fn has_user(&self, user: &str) -> bool {
        self.credentials(user).next().is_some()
    }

    /// `None` until the cluster has had a credential.
    pub fn salt_secret(&self) -> Option<&[u8]> {
        self.security.salt_secret.as_ref().map(|secret| &secret.0[..])
    }

    pub fn is_void(&self, holder: &PassHolder, pass: Pass) -> bool {
        self.void_passes().get(holder).is_some_and(|listed| pass.is_void_by(listed))
    }

    pub(crate) fn void_passes(&self) -> &SharedMap<PassHolder, Vec<Pass>> {
        &self.security.void_passes
    }

    pub(crate) fn credential_count(&self) -> usize {
        self.security.credentials.len()
    }
}

impl Security {
    pub(super) fn apply(&mut self, fact: &SecurityFact) {
        let access = &mut self.access;
        match fact {
            SecurityFact::ModeSet(mode) => Arc::make_mut(access).set_mode(*mode),
            SecurityFact::UnnamedOpenSet(it) => Arc::make_mut(access).set_unnamed_open(*it),
            SecurityFact::RuleAdded(rule) => Arc::make_mut(access).add_rule(rule),
            SecurityFact::RuleRemoved(rule) => Arc::make_mut(access).remove_rule(rule),
            SecurityFact::MemberAdded(it) => Arc::make_mut(access).add_membership(it),
            SecurityFact::MemberRemoved(it) => Arc::make_mut(access).remove_membership(it),
            SecurityFact::SaltSecretSet(secret) => self.salt_secret = Some(secret.clone()),
            SecurityFact::CredentialSet { user, mechanism, credential } => {
                let key = (user.clone(), *mechanism);
                Arc::make_mut(&mut self.credentials).insert(key, Arc::clone(credential));
            }
            SecurityFact::CredentialRemoved { user, mechanism } => {
                Arc::make_mut(&mut self.credentials).remove(&(user.clone(), *mechanism));
            }
            SecurityFact::QuotaSet { entity, kind, rate } => {
                Arc::make_mut(&mut self.quotas).set(entity, *kind, *rate);
            }
            SecurityFact::VoidPassesSet { holder, passes } if passes.is_empty() => {
                Arc::make_mut(&mut self.void_passes).remove(holder);
            }
            SecurityFact::VoidPassesSet { holder, passes } => {
                Arc::make_mut(&mut self.void_passes).insert(holder.clone(), passes.clone());
            }
        }
    }

    pub(super) fn fact_at(&self, key: &SecurityKey) -> Option<SecurityFact> {
        let access = &self.access;
        match key.clone() {
            // A cluster that never used security must have no such fact in its snapshots.
            SecurityKey::Mode => {
                (access.mode() != Mode::Off).then_some(SecurityFact::ModeSet(access.mode()))
            }
            SecurityKey::UnnamedOpen => {
                access.is_unnamed_open().then_some(SecurityFact::UnnamedOpenSet(true))
            }
            SecurityKey::SaltSecret => self.salt_secret.clone().map(SecurityFact::SaltSecretSet),
            SecurityKey::Rule(rule) => {
                access.has_rule(&rule).then_some(SecurityFact::RuleAdded(*rule))
            }
            SecurityKey::Membership(it) => {
                access.has_membership(&it).then_some(SecurityFact::MemberAdded(it))
            }
            SecurityKey::Credential(user, mechanism) => {
                let credential = Arc::clone(self.credential(&user, mechanism)?);
                Some(SecurityFact::CredentialSet { user, mechanism, credential })
            }
            SecurityKey::Quota(entity, kind) => {
                let rate = Some(self.quotas.get(&entity, kind)?);
                Some(SecurityFact::QuotaSet { entity, kind, rate })
            }
            SecurityKey::VoidPasses(holder) => {
                let passes = self.void_passes.get(&holder)?.clone();
                Some(SecurityFact::VoidPassesSet { holder, passes })
            }
        }
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = SecurityKey> {
        let rules = self.access.rules(&RuleFilter::default()).into_iter();
        let credentials = self.credentials.iter().map(|(key, _)| key.clone());
        [SecurityKey::Mode, SecurityKey::SaltSecret]
            .into_iter()
            .chain(rules.map(|rule| SecurityKey::Rule(Box::new(rule.clone()))))
            .chain(self.access.memberships().cloned().map(SecurityKey::Membership))
            .chain(credentials.map(|(user, mechanism)| SecurityKey::Credential(user, mechanism)))
            .chain(self.quotas.iter().map(|(it, kind, _)| SecurityKey::Quota(it.clone(), kind)))
            .chain([SecurityKey::UnnamedOpen])
            .chain(self.void_passes.keys().cloned().map(SecurityKey::VoidPasses))
    }

    fn credential(&self, user: &str, mechanism: ScramMechanism) -> Option<&Arc<ScramCredential>> {
        let sought = (user, mechanism);
        let mut following = self.credentials.seek(|(name, its)| (name.as_str(), *its) < sought);
        let ((name, its), credential) = following.next()?;
        ((name.as_str(), *its) == sought).then_some(credential)
    }
}
