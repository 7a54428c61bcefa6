//! The steps before a connection's first request: a proxy's header, its address's quota, then the TLS handshake.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use thalweg_types::Caller;

use super::places::ConnectionPermit;
use super::session::SaslSession;
use super::wire::Wire;
use super::{Counters, Entrance};
use crate::throttle::Quotas;

/// A connection that is ready for requests.
pub(super) struct Opened {
    pub(super) wire: Wire,
    /// The client, also behind a proxy.
    pub(super) peer: SocketAddr,
    pub(super) caller: Arc<Caller>,
    /// `None` on a listener without SASL.
    pub(super) session: Option<Box<SaslSession>>,
}

/// `None` if the connection is refused, which has been counted or logged.
pub(super) async fn open(
    entrance: &Entrance,
    mut wire: Wire,
    mut peer: SocketAddr,
    place: &mut ConnectionPermit,
    counters: &Counters,
    quotas: Option<&dyn Quotas>,
) -> Option<Opened> {
    let mut stranger = None;
    if let Some(policy) = &entrance.policy {
        if let (true, Wire::Plain(socket)) = (policy.is_proxy(peer), &mut wire) {
            peer = policy.client_address(socket, peer).await?;
            place.assign(peer.ip(), counters)?;
        }
        stranger = policy.admit(Some(peer)).ok()?;
    }
    match quotas.map(|quotas| quotas.admit(peer.ip())) {
        None | Some(Some(Duration::ZERO)) => {}
        Some(wait) => tokio::time::sleep(wait?).await,
    }
    let mut caller = Caller::anonymous(&entrance.name, Some(peer));
    if let Some(tls) = &entrance.tls {
        (wire, caller.identity) = wire.secure(tls, peer).await?;
    }
    let authenticator = entrance.policy.as_ref().map(|policy| policy.authenticator());
    // With SASL, the name in the certificate does not count.
    if let (Some(authenticator), None) = (authenticator, &stranger) {
        caller.identity = authenticator.name_certificate(&caller).ok()?;
    }
    let caller = Arc::new(caller);
    let session = authenticator.zip(stranger).map(|(authenticator, stranger)| {
        Box::new(SaslSession::new(authenticator.clone(), Arc::clone(&caller), stranger))
    });
    Some(Opened { wire, peer, caller, session })
}
