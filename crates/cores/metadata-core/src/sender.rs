//! A node speaks only for itself (S6): its certificate must be the one that its node id was registered with.
//!
//! A call without a certificate is not checked, because a listener that requires one never passes such a call on. A registration without
//! one is checked by role only. So a cluster can move to TLS and back by restarts.

use thalweg_types::NodeId;

use crate::error::Error;
use crate::image::Image;
use crate::record::NodeRole;

/// Tells a node's certificate from those of the other nodes, and outlives its renewal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fingerprint(pub [u8; 32]);

/// What the sender of a message has proved with its certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sender {
    /// `None`: a controller, which never registers.
    pub role: Option<NodeRole>,
    pub fingerprint: Fingerprint,
}

impl Image {
    /// Refuses a sender that is not the node `node_id`, also if there is no such node.
    pub fn check_certificate(&self, node_id: NodeId, sender: Option<Sender>) -> Result<(), Error> {
        let Some(Sender { role, fingerprint }) = sender else { return Ok(()) };
        let node = self.node(node_id).ok_or(Error::UnknownNode(node_id))?;
        let is_own = role == Some(node.role) && node.fingerprint.is_none_or(|it| it == fingerprint);
        if is_own { Ok(()) } else { Err(Error::AnotherSender(node_id)) }
    }
}
