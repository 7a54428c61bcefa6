//! Checks every Kafka request against the client's permissions, before any backend sees it (S3, S7).
//!
//! ```text
//!  listener ─► admit ─► table: refuse the whole, or take out the forbidden parts ─► backend
//!                                                          │                           │
//!  listener ◄──────────── add the refusals ◄───────────────┘ ◄── review: filter lists ◄┘
//! ```
//!
//! Nothing waits before the backend is called, so produce requests and commits keep their order. Allowed requests are not copied.

mod admin;
mod check;
mod groups;
mod partitions;
mod permit;
mod response;
mod share_groups;
mod streams_groups;
mod table;
#[cfg(test)]
mod tests;
mod whole;

use std::sync::Arc;

use thalweg_access::{Authorizer, Refusal, Rights};
use thalweg_kafka::{
    ApiKey, ApiTable, Backend, Features, Recalls, Reply, Request, RequestContext, Response,
};
use thalweg_metadata_core::GROUP_VERSION;
use thalweg_metadata_core::access::Mode;
use thalweg_metadata_core::config::is_bookkeeping;
use thalweg_types::access::Operation::ClusterAction;
use thalweg_types::{Caller, ErrorCode};

use check::{Check, Ruling};
pub use response::HIDDEN_TOPICS;

/// A backend whose requests are checked against the ACLs. Brokers, coordinators and gateways all have one.
pub struct Gate<B> {
    backend: Arc<B>,
    authorizer: Authorizer,
    accepts_secrets: Box<dyn Fn(&Caller) -> bool + Send + Sync>,
}

impl<B: Backend> Gate<B> {
    /// `accepts_secrets` tells whether a client's connection is private enough to set passwords.
    pub fn new(
        backend: B,
        authorizer: Authorizer,
        accepts_secrets: impl Fn(&Caller) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self { backend: Arc::new(backend), authorizer, accepts_secrets: Box::new(accepts_secrets) }
    }

    fn rule(
        &self,
        rights: Rights<'_>,
        context: &mut RequestContext,
        request: &mut Request,
    ) -> Ruling {
        let check = &Check::new(rights, context.api_version);
        let ruling = match context.api_key {
            ApiKey::AlterUserScramCredentials if !(self.accepts_secrets)(&context.caller) => {
                Err(in_the_clear())
            }
            ApiKey::ConsumerGroupHeartbeat | ApiKey::ConsumerGroupDescribe
                if self
                    .authorizer
                    .feed()
                    .with_image(|image| image.feature_level(GROUP_VERSION))
                    == 0 =>
            {
                // Clients explain this code themselves, or fall back to the classic protocol.
                let refused = request.refuse(ErrorCode::UnsupportedVersion, context.api_version);
                Ok(Ruling::Answer(Box::new(refused.map_or(Reply::Close, Reply::Response))))
            }
            _ if is_from_follower(request) => {
                rights.check(ClusterAction.on_cluster()).and_then(|()| Err(no_followers()))
            }
            _ if rights.mode() == Mode::Off => return Ruling::Pass,
            _ => table::rule(check, request),
        };
        match ruling {
            Ok(Ruling::PassWithPermit) => {
                context.permit = permit::of(&self.authorizer, &context.caller);
                Ruling::PassWithPermit
            }
            Ok(ruling) => ruling,
            Err(refusal) => Ruling::Answer(Box::new(whole::refuse(check, request, &refusal))),
        }
    }
}

impl<B: Backend> Backend for Gate<B> {
    fn apis(&self) -> &ApiTable {
        self.backend.apis()
    }

    fn features(&self) -> Features {
        self.backend.features()
    }

    fn is_short_of_memory(&self) -> bool {
        self.backend.is_short_of_memory()
    }

    fn recalls(&self) -> Option<&Recalls> {
        self.backend.recalls()
    }

    async fn handle(self: &Arc<Self>, mut context: RequestContext, mut request: Request) -> Reply {
        let (caller, version) = (Arc::clone(&context.caller), context.api_version);
        // The protocol has no error for a failed admission. The client reconnects, and then authenticates or finds another node.
        let Ok(rights) = self.authorizer.admit(&caller) else { return Reply::Close };
        let refused = match self.rule(rights, &mut context, &mut request) {
            Ruling::Pass | Ruling::PassWithPermit => None,
            Ruling::PassRest(refused) => Some(refused),
            Ruling::Answer(reply) => return *reply,
            Ruling::NoRow => return Reply::Close,
        };
        let mut reply = match request.is_of_streams_groups() {
            true => streams_groups::handle(self, context, request).await,
            false => self.backend.handle(context, request).await,
        };
        if let Reply::Response(answer) = &mut reply
            && rights.mode() == Mode::On
        {
            response::review(rights, version, answer);
        }
        if let Reply::Response(Response::ListGroups(listed)) = &mut reply {
            // Tools would show these as stuck consumers, and reset them with all the others.
            let image = self.authorizer.feed().image();
            listed.groups.retain(|it| !is_bookkeeping(&image, &it.group_id, &it.protocol_type));
        }
        match refused {
            Some(refused) => response::with_refused(reply, *refused),
            None => reply,
        }
    }
}

/// A salted password is enough to authenticate (KIP-554).
fn in_the_clear() -> Refusal {
    let message = "passwords can only be changed over TLS or from the same host: use a listener \
                   with the protocol SSL or SASL_SSL, or set sasl.allow_cleartext";
    Refusal { code: ErrorCode::ClusterAuthorizationFailed, message: message.to_owned() }
}

fn is_from_follower(request: &Request) -> bool {
    matches!(request, Request::Fetch(it) if it.replica_id.max(it.replica_state.replica_id) >= 0)
}

/// For a client that has a follower's permission, so that it does not look for a missing ACL.
fn no_followers() -> Refusal {
    let message = "followers do not use Kafka's protocol: fetch with the replica id -1";
    Refusal { code: ErrorCode::InvalidRequest, message: message.to_owned() }
}
