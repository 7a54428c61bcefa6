//! Keeps the names of topics and groups from those who use the HTTP listener of a secured node without a login.
//!
//! A node counts as secured if ACLs are enforced, or if one of its listeners for clients requires an identity.

use std::sync::{Arc, OnceLock};

use thalweg_access::Authorizer;
use thalweg_metadata_core::access::Mode;
use thalweg_metadata_feed::Feed;
use thalweg_settings::{Protocol, Service, Settings};
use thalweg_types::access::Operation;
use thalweg_types::{Caller, Proof};

#[derive(Clone)]
pub(super) struct Secrecy {
    watchers: Arc<OnceLock<(Feed, Authorizer)>>,
    requires_identity: bool,
}

impl Secrecy {
    pub(super) fn new(
        settings: &Settings,
        service: Service,
        watchers: Arc<OnceLock<(Feed, Authorizer)>>,
    ) -> Self {
        let needs_certificate = settings.tls.is_client_certificate_required;
        let requires_identity = settings.client_protocols(service).iter().any(|(_, protocol)| {
            protocol.has_sasl() || (*protocol == Protocol::Ssl && needs_certificate)
        });
        Self { watchers, requires_identity }
    }

    /// With ACLs it takes Describe on the cluster, which can be granted to anonymous clients too.
    pub(super) fn shows_names_to(&self, caller: &Caller) -> bool {
        match self.known() {
            // An empty image has no ACLs, and so would allow everything.
            None => false,
            Some((Mode::On, authorizer)) => {
                authorizer.rights_of_admitted(caller).allows(Operation::Describe.on_cluster())
            }
            Some(_) => !self.requires_identity || caller.identity.proof != Proof::None,
        }
    }

    pub(super) fn is_secured(&self) -> bool {
        self.requires_identity || matches!(self.known(), Some((Mode::On, _)))
    }

    /// Whether clients must prove who they are, and may then do everything.
    pub(super) fn lacks_acls(&self) -> bool {
        self.requires_identity && self.known().is_some_and(|(mode, _)| mode != Mode::On)
    }

    fn known(&self) -> Option<(Mode, &Authorizer)> {
        let (feed, authorizer) = self.watchers.get()?;
        let image = feed.image();
        image.cluster_id().map(|_| (image.access().mode(), authorizer))
    }
}
