//! The client of a call that is forwarded to a coordinator, as protobuf fields.

use std::sync::Arc;

use thalweg_proto::internal::coordinator::v1::CallRequest;
use thalweg_rpc::Error;
use thalweg_types::{Caller, Claim, Identity};

use crate::port::ClientRef;

/// A request in which only the client's fields are set.
pub(crate) fn encode(client: &ClientRef) -> CallRequest {
    let Caller { listener, peer, identity } = &*client.caller;
    let claim = client.claim.as_ref();
    let resumed = claim.and_then(|claim| claim.resumes.as_ref());
    CallRequest {
        client_id: client.id.to_string(),
        client_host: client.host.to_string(),
        principal: identity.principal.to_string(),
        groups: identity.groups.iter().map(ToString::to_string).collect(),
        listener: listener.to_string(),
        peer: peer.map(|peer| peer.to_string()).unwrap_or_default(),
        claimed_member_id: claim.map(|claim| claim.member.to_string()).unwrap_or_default(),
        resumed_member_id: resumed.map(ToString::to_string).unwrap_or_default(),
        ..CallRequest::default()
    }
}

/// The client as the forwarding node describes it. That node is trusted, like every caller of an internal listener.
pub fn decode(request: &CallRequest) -> Result<ClientRef, Error> {
    let mut identity = match request.principal.as_str() {
        "" => Identity::anonymous(),
        principal => Identity::named(principal),
    };
    identity.groups = request.groups.iter().map(|group| group.as_str().into()).collect();
    let peer = (!request.peer.is_empty()).then(|| request.peer.parse()).transpose();
    let peer = peer.map_err(|_| Error::invalid_request("peer must be an IP address and a port"))?;
    let member = |id: &str| (!id.is_empty()).then(|| id.into());
    let resumes = member(&request.resumed_member_id);
    Ok(ClientRef {
        claim: member(&request.claimed_member_id).map(|member| Claim { member, resumes }),
        id: request.client_id.as_str().into(),
        host: request.client_host.as_str().into(),
        caller: Arc::new(Caller { listener: request.listener.as_str().into(), peer, identity }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_survives_the_round_trip() {
        for peer in [None, Some("127.0.0.1:5"), Some("[fe80::1%2]:5")] {
            let identity = Identity { groups: vec!["Group:ops".into()], ..Identity::user("ada") };
            let peer = peer.map(|peer| peer.parse().unwrap());
            let caller = Arc::new(Caller { listener: "outside".into(), peer, identity });
            let claim = peer.map(|_| Claim { member: "new".into(), resumes: Some("old".into()) });
            let client = ClientRef { claim, ..ClientRef::new("c", "/h", caller) };
            assert_eq!(decode(&encode(&client)), Ok(client));
        }
    }

    #[test]
    fn the_client_of_an_older_gateway_is_anonymous() {
        assert_eq!(*decode(&CallRequest::default()).unwrap().caller, Caller::anonymous("", None));
    }

    #[test]
    fn an_invalid_peer_is_rejected() {
        assert!(decode(&CallRequest { peer: "nowhere".into(), ..Default::default() }).is_err());
    }
}
