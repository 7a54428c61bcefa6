//! Users and their passwords. A password is hashed here, and only the hashes go on to the controller.

use std::collections::BTreeSet;

use thalweg_auth::scram::{ITERATIONS_DEFAULT, credential_from_password};
use thalweg_login::Authenticator;
use thalweg_metadata_core::access::{RuleFilter, SecurityChange};
use thalweg_metadata_core::{Image, Policy};
use thalweg_proto::security::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{Caller, ErrorCode, Identity, Proof, SCRAM_ITERATIONS, ScramMechanism};

use super::{alter_one, wire};
use crate::call::Call;
use crate::convert;

const PASSWORD_BYTES_MAX: usize = 1024;

pub(super) async fn who_am_i(
    call: &Call,
    _: proto::WhoAmIRequest,
) -> Result<proto::WhoAmIResponse, Error> {
    let (image, caller) = (&call.image(), &call.context.caller);
    let Identity { principal, groups, proof, end } = &caller.identity;
    let names = std::iter::once(principal).chain(groups);
    let roles: BTreeSet<_> = names.flat_map(|name| image.access().roles_of(name)).collect();
    let proof = match proof {
        Proof::None => "none",
        Proof::Certificate => "certificate",
        Proof::Password { .. } => "password",
        Proof::Token => "token",
    };
    Ok(proto::WhoAmIResponse {
        principal: principal.to_string(),
        proof: proof.to_owned(),
        groups: groups.iter().map(ToString::to_string).collect(),
        roles: roles.into_iter().map(str::to_owned).collect(),
        host: caller.peer.map(|peer| peer.ip().to_canonical().to_string()).unwrap_or_default(),
        end_ms: end.map(|end| end.0),
        mode: wire::mode_of(image),
    })
}

pub(super) async fn list(
    call: &Call,
    _: proto::ListUsersRequest,
) -> Result<proto::ListUsersResponse, Error> {
    let image = &call.image();
    let users = image.users().map(|name| proto::User {
        name: name.to_owned(),
        mechanisms: mechanisms(image, name).map(|it| it.to_string()).collect(),
        roles: roles(image, name),
    });
    Ok(proto::ListUsersResponse { users: users.collect() })
}

pub(super) async fn set_password(
    call: &Call,
    request: proto::SetPasswordRequest,
) -> Result<proto::SetPasswordResponse, Error> {
    let proto::SetPasswordRequest { name: user, password, iterations, expect } = request;
    check_password(&password)?;
    check_expectation(&call.image(), &user, expect)?;
    let iterations = if iterations == 0 { ITERATIONS_DEFAULT } else { iterations };
    if !SCRAM_ITERATIONS.contains(&iterations) {
        let (min, max) = SCRAM_ITERATIONS.into_inner();
        let message = format!("iterations must be from {min} to {max}: {iterations}");
        return Err(Error::invalid_request(message));
    }
    let hashing = tokio::task::spawn_blocking(move || {
        ScramMechanism::ALL.map(|it| (it, credential_from_password(it, &password, iterations)))
    });
    let credentials = hashing.await.map_err(|_| crate::shared::stopping_error())?.into();
    alter_one(call, SecurityChange::SetCredentials { user, credentials }).await?;
    Ok(proto::SetPasswordResponse {})
}

/// The ACLs are removed last, so a user that cannot be deleted keeps everything.
pub(super) async fn delete(
    call: &Call,
    request: proto::DeleteUserRequest,
) -> Result<proto::DeleteUserResponse, Error> {
    let proto::DeleteUserRequest { name: user, remove_rights } = request;
    let image = call.image();
    if !remove_rights {
        check_expectation(&image, &user, proto::Expect::Existing.into())?;
        let delete = |mechanism| SecurityChange::DeleteCredential { user: user.clone(), mechanism };
        let changes: Vec<_> = mechanisms(&image, &user).map(delete).collect();
        check_whole(&image, &call.context.caller, &changes)?;
        super::alter(call, changes).await?.into_iter().try_for_each(|it| it.map(drop))?;
        return Ok(proto::DeleteUserResponse::default());
    }
    let left_roles = roles(&image, &user);
    let filter = RuleFilter { principal: Some(format!("User:{user}")), ..RuleFilter::default() };
    alter_one(call, SecurityChange::DeleteUser { user }).await?;
    let removed = alter_one(call, SecurityChange::RemoveRules(filter)).await?;
    let removed_rules = removed.removed_rules.iter().map(wire::from_rule).collect();
    Ok(proto::DeleteUserResponse { removed_rules, left_roles })
}

/// Tries the deletions first. Each is a separate change: the controller would delete the last admin's first credential, then refuse.
fn check_whole(image: &Image, caller: &Caller, deletions: &[SecurityChange]) -> Result<(), Error> {
    let trial = image.decide_alter_security(&caller.into(), deletions, &Policy::default());
    match trial.response.as_slice() {
        [Ok(_), .., Err(refusal)] => {
            Err(Error::new(refusal.code(), refusal.to_string()).not_applied())
        }
        _ => Ok(()),
    }
}

pub(super) fn check_private(
    authenticator: Option<&Authenticator>,
    caller: &Caller,
) -> Result<(), Error> {
    if authenticator.is_some_and(|it| it.accepts_secrets(caller)) {
        return Ok(());
    }
    let message = "a password is accepted only over TLS or from loopback; this one was sent \
                   unencrypted, so choose another";
    Err(Error::new(ErrorCode::PolicyViolation, message).not_applied())
}

fn check_password(password: &str) -> Result<(), Error> {
    let problem = match password.len() {
        0 => "must not be empty".to_owned(),
        length if length > PASSWORD_BYTES_MAX => {
            format!("must have at most {PASSWORD_BYTES_MAX} bytes")
        }
        _ if password.contains(|one: char| one.is_control() || one == '\u{feff}') => {
            "must not contain a line end, a byte-order mark or another control character".to_owned()
        }
        _ => return Ok(()),
    };
    Err(Error::invalid_request(format!("password {problem}")))
}

fn check_expectation(image: &Image, user: &str, expect: i32) -> Result<(), Error> {
    let expect = proto::Expect::try_from(expect).map_err(|_| wire::invalid("expect", expect))?;
    let name = convert::shown(user);
    let error = match (expect, image.has_user(user)) {
        (proto::Expect::New, true) => Error::new(
            ErrorCode::DuplicateResource,
            format!("user {name:?} exists already; `thalweg user passwd` changes its password"),
        ),
        (proto::Expect::Existing, false) => {
            Error::new(ErrorCode::ResourceNotFound, format!("there is no user {name:?}"))
        }
        _ => return Ok(()),
    };
    Err(error.not_applied())
}

fn mechanisms<'a>(image: &'a Image, user: &'a str) -> impl Iterator<Item = ScramMechanism> {
    image.credentials(user).map(|(mechanism, _)| mechanism)
}

fn roles(image: &Image, user: &str) -> Vec<String> {
    image.access().roles_of(&format!("User:{user}")).map(str::to_owned).collect()
}
