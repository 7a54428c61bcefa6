//! Converts the authenticated identity of a calling node to the metadata core's type.

use thalweg_metadata_core::{Fingerprint, NodeRole, Sender};
use thalweg_rpc::{NodeIdentity, Role};

pub fn sender(node: NodeIdentity) -> Sender {
    let role = match node.role {
        Role::Controller => None,
        Role::Broker => Some(NodeRole::Broker),
        Role::Coordinator => Some(NodeRole::Coordinator),
        Role::Gateway => Some(NodeRole::Gateway),
    };
    Sender { role, fingerprint: Fingerprint(node.fingerprint) }
}
