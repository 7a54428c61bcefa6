//! Checks clients against the ACLs in the metadata.
//!
//! A request is checked in two steps. [`Authorizer::admit`] checks that the client's identity is still valid, and returns its [`Rights`].
//! These are then checked for each resource that the request names. Every check reads the newest image, so revoking a permission takes
//! effect at once (S4). All decisions come from [`Access::decide`] (S5).

mod advice;
mod kept;
mod refusal;
mod report;
#[cfg(test)]
mod tests;

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use thalweg_env::Clock;
use thalweg_metadata_core::Image;
use thalweg_metadata_core::access::{Access, Mode, Verdict};
use thalweg_metadata_feed::Feed;
use thalweg_telemetry::Registry;
use thalweg_types::access::{Operation, ResourceType, Right};
use thalweg_types::{Caller, Identity, Proof, TopicId};

use crate::quota::Meters;
pub use advice::allow_command;
pub use refusal::Refusal;
use report::Report;
pub use report::{Decision, Observer, Outcome};

/// Every client's principal begins with `User:`, so no client can have this one.
const OWN_PRINCIPAL: &str = "Node:self";

/// One for each node. Cheap to clone.
#[derive(Clone, derive_more::Debug)]
#[debug("Authorizer")]
pub struct Authorizer(Arc<Shared>);

struct Shared {
    feed: Feed,
    clock: Arc<dyn Clock>,
    is_in_contact: OnceLock<Box<dyn Fn() -> bool + Send + Sync>>,
    report: Report,
    meters: Meters,
}

/// What an admitted client may do.
#[derive(Clone, Copy, derive_more::Debug)]
#[debug("Rights({:?})", self.caller.identity.principal)]
pub struct Rights<'a> {
    shared: &'a Shared,
    caller: &'a Caller,
}

impl Authorizer {
    /// The feed of the metadata that it checks against.
    pub fn feed(&self) -> &Feed {
        &self.0.feed
    }

    pub fn new(feed: Feed, clock: Arc<dyn Clock>) -> Self {
        let report = Report::new(Arc::clone(&clock));
        let meters = Meters::new(feed.clone(), Arc::clone(&clock));
        Self(Arc::new(Shared { feed, clock, is_in_contact: OnceLock::new(), report, meters }))
    }

    pub fn register_metrics(&self, registry: &Registry) {
        self.0.report.register(registry);
        self.0.meters.register_metrics(registry);
    }

    /// How much of their quotas this node's clients have used.
    pub fn meters(&self) -> &Meters {
        &self.0.meters
    }

    /// Sets the observer of decisions. Only the first call has an effect.
    pub fn observe(&self, observer: Arc<dyn Observer>) {
        self.0.report.observe(observer);
    }

    /// While `is_in_contact` is false, ACLs and passwords may have changed unnoticed, so clients that depend on them are not admitted. Only
    /// the first call has an effect.
    pub fn require_contact(&self, is_in_contact: impl Fn() -> bool + Send + Sync + 'static) {
        self.0.is_in_contact.get_or_init(|| Box::new(is_in_contact));
    }

    /// Call it for each request, and for each message of a stream.
    ///
    /// # Errors
    ///
    /// In every mode: the identity has ended, or its password was changed or deleted. Also if this node has lost the controllers.
    pub fn admit<'a>(&'a self, caller: &'a Caller) -> Result<Rights<'a>, Refusal> {
        let (shared, identity) = (&*self.0, &caller.identity);
        let admitted = shared.feed.with_image(|image| {
            if identity.end.is_some_and(|end| end <= shared.clock.now()) {
                return Err(Refusal::identity_ended(identity));
            }
            if is_password_gone(image, identity) {
                return Err(Refusal::password_gone(identity));
            }
            let needs_metadata = image.access().mode() == Mode::On
                || matches!(identity.proof, Proof::Password { .. });
            match shared.is_in_contact.get() {
                Some(is_in_contact) if needs_metadata && !is_in_contact() => {
                    Err(Refusal::cut_off())
                }
                _ => Ok(Rights { shared, caller }),
            }
        });
        admitted.inspect_err(|refusal| shared.report.turned_away(caller, refusal))
    }

    /// For a request that was admitted earlier. It runs to its end even if the client's authentication expires meanwhile.
    pub fn rights_of_admitted<'a>(&'a self, caller: &'a Caller) -> Rights<'a> {
        Rights { shared: &self.0, caller }
    }

    /// [`Self::admit`] and [`Rights::check`] in one.
    pub fn check(&self, caller: &Caller, right: Right<'_>) -> Result<(), Refusal> {
        self.admit(caller)?.check(right)
    }

    /// [`Self::admit`] and [`Rights::allows`] in one.
    pub fn allows(&self, caller: &Caller, right: Right<'_>) -> bool {
        self.admit(caller).is_ok_and(|rights| rights.allows(right))
    }
}

impl Rights<'_> {
    pub fn mode(self) -> Mode {
        self.shared.feed.with_image(|image| image.access().mode())
    }

    /// Checks a resource that a request names. Refusals and allowed changes are reported. Dry-run mode reports a refusal but allows.
    pub fn check(self, right: Right<'_>) -> Result<(), Refusal> {
        self.shared.feed.with_image(|image| self.check_in(image, right, Naming::Open))
    }

    /// For filtering lists: nothing is reported.
    pub fn allows(self, right: Right<'_>) -> bool {
        self.shared.feed.with_image(|image| self.allows_in(image, right))
    }

    /// Like [`Self::check`]. The refusal names the topic only to a client that may describe it.
    ///
    /// # Errors
    ///
    /// Also for an unknown id, because the code that serves the request might find the topic a moment later.
    pub fn check_topic_id(self, operation: Operation, id: TopicId) -> Result<(), Refusal> {
        self.shared.feed.with_image(|image| match image.topic_by_id(id) {
            Some(topic) => {
                self.check_in(image, operation.on_topic(topic.name.as_str()), Naming::ById(id))
            }
            None if image.access().mode() == Mode::On => Err(Refusal::unknown_topic_id(id)),
            None => Ok(()),
        })
    }

    /// Like [`Self::allows`]. No ACL allows a topic that is not known.
    pub fn allows_topic_id(self, operation: Operation, id: TopicId) -> bool {
        self.shared.feed.with_image(|image| match image.topic_by_id(id) {
            Some(topic) => self.allows_in(image, operation.on_topic(topic.name.as_str())),
            None => image.access().mode() != Mode::On,
        })
    }

    /// Create on the cluster, or on the topic.
    pub fn check_creation(self, topic: &str) -> Result<(), Refusal> {
        self.shared.feed.with_image(|image| {
            let on_cluster = Operation::Create.on_cluster();
            let right = if self.is_granted(image.access(), on_cluster) {
                on_cluster
            } else {
                Operation::Create.on_topic(topic)
            };
            self.check_in(image, right, Naming::Open)
        })
    }

    /// Checks the permissions that setting these configs of a group needs, beyond AlterConfigs on the group.
    pub fn check_group_settings<'s>(
        self,
        group: &str,
        settings: impl Iterator<Item = (&'s str, &'s str)>,
    ) -> Result<(), Refusal> {
        let rights = self.shared.feed.image().rights_to_direct_letters(group, settings);
        rights.into_iter().try_for_each(|right| self.check(right))
    }

    /// Checks an action that only admins may take while ACLs are enforced. No ACL can allow it.
    pub fn check_admin(self, action: &str) -> Result<(), Refusal> {
        self.shared.feed.with_image(|image| {
            let access = image.access();
            match self.decide(access, Operation::Alter.on_cluster()) {
                Verdict::Admin => Ok(()),
                _ if access.mode() != Mode::On => Ok(()),
                _ => Err(Refusal::not_admin(&self.caller.identity, action)),
            }
        })
    }

    /// For a producer id: Write on any topic, or IdempotentWrite on the cluster (KIP-679).
    pub fn check_idempotence(self) -> Result<(), Refusal> {
        self.shared.feed.with_image(|image| {
            let (access, identity) = (image.access(), &self.caller.identity);
            if access.allows_on_any(identity, self.host(), Operation::Write, ResourceType::Topic) {
                Ok(())
            } else {
                self.check_in(image, Operation::IdempotentWrite.on_cluster(), Naming::Open)
            }
        })
    }

    fn check_in(self, image: &Image, right: Right<'_>, naming: Naming) -> Result<(), Refusal> {
        let access = image.access();
        let outcome = match access.mode() {
            Mode::Off => return Ok(()),
            _ if self.is_granted(access, right) => {
                if is_change(right.operation) {
                    Outcome::Allowed
                } else {
                    return Ok(());
                }
            }
            Mode::Rehearse => Outcome::Rehearsed,
            Mode::On => Outcome::Refused,
        };
        // The cache holds only the result. The deciding ACL is needed too rarely to be shared between threads, so look it up again.
        let verdict = &self.decide(access, right);
        self.shared.report.decided(&Decision { caller: self.caller, right, outcome, verdict });
        let identity = &self.caller.identity;
        match (outcome, naming) {
            (Outcome::Allowed | Outcome::Rehearsed, _) => Ok(()),
            (Outcome::Refused, Naming::ById(id))
                if !self.is_granted(access, Operation::Describe.on_topic(right.name)) =>
            {
                Err(Refusal::by_topic_id(identity, right.operation, id))
            }
            (Outcome::Refused, _) => Err(Refusal::of(identity, right, verdict)),
        }
    }

    fn allows_in(self, image: &Image, right: Right<'_>) -> bool {
        image.access().mode() != Mode::On || self.is_granted(image.access(), right)
    }

    /// Whether the ACLs grant the permission, whatever the mode.
    fn is_granted(self, access: &Arc<Access>, right: Right<'_>) -> bool {
        let question = kept::Question { identity: &self.caller.identity, host: self.host(), right };
        kept::answer(access, question, || self.decide(access, right).is_allowed())
    }

    fn decide(self, access: &Access, right: Right<'_>) -> Verdict {
        match &*self.caller.identity.principal {
            OWN_PRINCIPAL => Verdict::Admin,
            _ => access.decide(&self.caller.identity, self.host(), right),
        }
    }

    fn host(self) -> Option<IpAddr> {
        self.caller.peer.map(|peer| peer.ip().to_canonical())
    }
}

/// How the client named the resource.
#[derive(Clone, Copy)]
enum Naming {
    Open,
    ById(TopicId),
}

/// For calls that a node makes to its own public services. It may do everything.
pub fn own_caller() -> Arc<Caller> {
    Arc::new(Caller { identity: Identity::named(OWN_PRINCIPAL), ..Caller::local() })
}

fn is_change(operation: Operation) -> bool {
    use Operation::{Alter, AlterConfigs, Create, Delete};
    matches!(operation, Create | Delete | Alter | AlterConfigs)
}

fn is_password_gone(image: &Image, identity: &Identity) -> bool {
    let Proof::Password { mechanism, credential } = &identity.proof else { return false };
    let user = identity.principal.strip_prefix("User:");
    user.and_then(|user| image.credential(user, *mechanism)) != Some(credential)
}
