//! The members of roles.

use std::collections::BTreeMap;

use thalweg_metadata_core::access::{Membership, NAME_BYTES_MAX, SecurityChange};
use thalweg_proto::security::v1 as proto;
use thalweg_rpc::Error;

use super::{CHANGES_MAX, wire};
use crate::call::Call;
use crate::convert;

pub(super) async fn list(
    call: &Call,
    _: proto::ListRolesRequest,
) -> Result<proto::ListRolesResponse, Error> {
    let image = call.image();
    let mut roles: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for Membership { member, role } in image.access().memberships() {
        roles.entry(role).or_default().push(member.clone());
    }
    let roles = roles.into_iter().map(|(name, members)| proto::Role { name: name.into(), members });
    Ok(proto::ListRolesResponse { roles: roles.collect() })
}

pub(super) async fn alter(
    call: &Call,
    request: proto::AlterRoleRequest,
) -> Result<proto::AlterRoleResponse, Error> {
    let proto::AlterRoleRequest { name, add, remove } = request;
    convert::some_but_at_most("members", add.len() + remove.len(), CHANGES_MAX)?;
    // The name is copied for each member.
    convert::at_most("the length of name", name.len(), NAME_BYTES_MAX)?;
    let membership = |member: &String| Membership { member: member.clone(), role: name.clone() };
    let added = add.iter().map(membership).map(SecurityChange::AddMember);
    let removed = remove.iter().map(membership).map(SecurityChange::RemoveMember);
    let results = super::alter(call, added.chain(removed).collect()).await?;
    let results = add.into_iter().chain(remove).zip(results).map(|(principal, result)| {
        let (changed, error) = wire::outcome(result);
        proto::MemberResult { principal, changed, error }
    });
    Ok(proto::AlterRoleResponse { results: results.collect() })
}
