//! The facts of security and their parts, to messages and back.
//!
//! Decoding applies no limit on sizes: those belong to the decision, and a later release may raise them.

use std::str::FromStr;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_metadata_core::access::{
    Membership, Mode, Pass, PassHolder, PassKind, Pattern, Permission, QuotaEntity, QuotaKind,
    Rate, Rule, SaltSecret, SecurityFact,
};
use thalweg_proto::internal::metadata::v1::{self as proto, security_fact::Fact};
use thalweg_types::access::{Operation, ResourceType};
use thalweg_types::{ScramCredential, ScramMechanism, Timestamp};

use super::DecodeError;
use super::decode::invalid;

pub(super) fn fact_to_proto(fact: &SecurityFact) -> proto::SecurityFact {
    let fact = match fact.clone() {
        SecurityFact::ModeSet(mode) => Fact::ModeSet(mode_to_proto(mode)),
        SecurityFact::UnnamedOpenSet(is_open) => Fact::UnnamedOpenSet(is_open),
        SecurityFact::SaltSecretSet(it) => Fact::SaltSecretSet(secret(&it.0)),
        SecurityFact::RuleAdded(rule) => Fact::RuleAdded(rule_to_proto(&rule)),
        SecurityFact::RuleRemoved(rule) => Fact::RuleRemoved(rule_to_proto(&rule)),
        SecurityFact::MemberAdded(it) => Fact::MemberAdded(membership_to_proto(it)),
        SecurityFact::MemberRemoved(it) => Fact::MemberRemoved(membership_to_proto(it)),
        SecurityFact::CredentialSet { user, mechanism, credential } => {
            let credential = Some(credential_to_proto(mechanism, &credential));
            Fact::CredentialSet(proto::CredentialSet { user, credential })
        }
        SecurityFact::CredentialRemoved { user, mechanism } => {
            let mechanism = mechanism.code().into();
            Fact::CredentialRemoved(proto::CredentialName { user, mechanism })
        }
        SecurityFact::QuotaSet { entity, kind, rate } => Fact::QuotaSet(proto::QuotaSet {
            entity: entity_to_proto(&entity),
            rate: Some(rate_to_proto((kind, rate.map(Rate::get)))),
        }),
        SecurityFact::VoidPassesSet { holder, passes } => {
            Fact::VoidPassesSet(proto::VoidPassesSet {
                holder: Some(holder_to_proto(holder)),
                passes: passes.into_iter().map(pass_to_proto).collect(),
            })
        }
    };
    proto::SecurityFact { fact: Some(fact) }
}

pub(super) fn fact_from_proto(fact: proto::SecurityFact) -> Result<SecurityFact, DecodeError> {
    Ok(match present("security", fact.fact)? {
        Fact::ModeSet(mode) => SecurityFact::ModeSet(mode_from_proto(mode)?),
        Fact::UnnamedOpenSet(is_open) => SecurityFact::UnnamedOpenSet(is_open),
        Fact::SaltSecretSet(proto::Secret { value }) => match value[..].try_into() {
            Ok(bytes) => SecurityFact::SaltSecretSet(SaltSecret(bytes)),
            Err(_) => return Err(invalid("salt_secret", format!("{} bytes", value.len()))),
        },
        Fact::RuleAdded(rule) => SecurityFact::RuleAdded(rule_from_proto(rule)?),
        Fact::RuleRemoved(rule) => SecurityFact::RuleRemoved(rule_from_proto(rule)?),
        Fact::MemberAdded(it) => SecurityFact::MemberAdded(membership_from_proto(it)),
        Fact::MemberRemoved(it) => SecurityFact::MemberRemoved(membership_from_proto(it)),
        Fact::CredentialSet(proto::CredentialSet { user, credential }) => {
            let (mechanism, credential) =
                credential_from_proto(present("credential", credential)?)?;
            SecurityFact::CredentialSet { user, mechanism, credential: Arc::new(credential) }
        }
        Fact::CredentialRemoved(proto::CredentialName { user, mechanism }) => {
            let mechanism = coded("mechanism", mechanism, ScramMechanism::from_code)?;
            SecurityFact::CredentialRemoved { user, mechanism }
        }
        Fact::QuotaSet(proto::QuotaSet { entity, rate }) => {
            let (kind, rate) = rate_from_proto(present("rate", rate)?)?;
            let rate =
                rate.map(|it| Rate::new(it).ok_or_else(|| invalid("rate", it))).transpose()?;
            SecurityFact::QuotaSet { entity: entity_from_proto(&entity)?, kind, rate }
        }
        Fact::VoidPassesSet(proto::VoidPassesSet { holder, passes }) => {
            SecurityFact::VoidPassesSet {
                holder: holder_from_proto(present("holder", holder)?)?,
                passes: passes.into_iter().map(pass_from_proto).collect(),
            }
        }
    })
}

pub fn rule_to_proto(rule: &Rule) -> proto::Rule {
    proto::Rule {
        resource_type: rule.resource.code().into(),
        pattern_type: rule.pattern.code().into(),
        name: rule.name.clone(),
        principal: rule.principal.clone(),
        host: rule.host.to_string(),
        operation: rule.operation.code().into(),
        permission_type: rule.permission.code().into(),
    }
}

pub fn rule_from_proto(rule: proto::Rule) -> Result<Rule, DecodeError> {
    Ok(Rule {
        resource: coded("resource_type", rule.resource_type, ResourceType::from_code)?,
        pattern: coded("pattern_type", rule.pattern_type, Pattern::from_code)?,
        name: rule.name,
        principal: rule.principal,
        host: parsed("host", &rule.host)?,
        operation: coded("operation", rule.operation, Operation::from_code)?,
        permission: coded("permission_type", rule.permission_type, Permission::from_code)?,
    })
}

pub(super) fn mode_to_proto(mode: Mode) -> i32 {
    i32::from(match mode {
        Mode::Off => proto::AuthorizationMode::Off,
        Mode::Rehearse => proto::AuthorizationMode::Rehearse,
        Mode::On => proto::AuthorizationMode::On,
    })
}

pub(super) fn mode_from_proto(number: i32) -> Result<Mode, DecodeError> {
    let mode = Mode::ALL.into_iter().find(|mode| mode_to_proto(*mode) == number);
    mode.ok_or_else(|| invalid("mode", number))
}

pub(super) fn membership_to_proto(Membership { member, role }: Membership) -> proto::Membership {
    proto::Membership { member, role }
}

pub(super) fn membership_from_proto(membership: proto::Membership) -> Membership {
    Membership { member: membership.member, role: membership.role }
}

pub(super) fn credential_to_proto(
    mechanism: ScramMechanism,
    credential: &ScramCredential,
) -> proto::Credential {
    proto::Credential {
        mechanism: mechanism.code().into(),
        iterations: credential.iterations,
        salt: Some(secret(&credential.salt)),
        stored_key: Some(secret(&credential.stored_key)),
        server_key: Some(secret(&credential.server_key)),
    }
}

pub(super) fn credential_from_proto(
    message: proto::Credential,
) -> Result<(ScramMechanism, ScramCredential), DecodeError> {
    let credential = ScramCredential {
        iterations: message.iterations,
        salt: present("salt", message.salt)?.value.to_vec(),
        stored_key: present("stored_key", message.stored_key)?.value.to_vec(),
        server_key: present("server_key", message.server_key)?.value.to_vec(),
    };
    Ok((coded("mechanism", message.mechanism, ScramMechanism::from_code)?, credential))
}

pub(super) fn entity_to_proto(entity: &QuotaEntity) -> Vec<proto::QuotaEntityPart> {
    let parts = entity.parts().into_iter();
    parts.map(|(kind, name)| proto::QuotaEntityPart { r#type: kind.to_owned(), name }).collect()
}

pub(super) fn entity_from_proto(
    parts: &[proto::QuotaEntityPart],
) -> Result<QuotaEntity, DecodeError> {
    let parts = parts.iter().map(|part| (part.r#type.as_str(), part.name.as_deref()));
    QuotaEntity::from_parts(parts).map_err(|error| invalid("entity", error))
}

pub(super) fn rate_to_proto((kind, rate): (QuotaKind, Option<f64>)) -> proto::QuotaRate {
    proto::QuotaRate { kind: kind.name().to_owned(), rate }
}

pub(super) fn rate_from_proto(
    rate: proto::QuotaRate,
) -> Result<(QuotaKind, Option<f64>), DecodeError> {
    Ok((parsed("kind", &rate.kind)?, rate.rate))
}

pub(super) fn holder_to_proto(PassHolder { kind, principal }: PassHolder) -> proto::PassHolder {
    proto::PassHolder { kind: kind as i32, principal }
}

pub(super) fn holder_from_proto(holder: proto::PassHolder) -> Result<PassHolder, DecodeError> {
    let proto::PassHolder { kind: number, principal } = holder;
    let kind = [PassKind::Session, PassKind::Form].into_iter().find(|kind| *kind as i32 == number);
    Ok(PassHolder { kind: kind.ok_or_else(|| invalid("kind", number))?, principal })
}

pub(super) fn pass_to_proto(pass: Pass) -> proto::Pass {
    proto::Pass { end_ms: pass.end.0, number: pass.number }
}

pub(super) fn pass_from_proto(pass: proto::Pass) -> Pass {
    Pass { end: Timestamp(pass.end_ms), number: pass.number }
}

/// A field that holds one of Kafka's numbers.
pub(super) fn coded<T>(
    field: &'static str,
    code: i32,
    from_code: fn(i8) -> Option<T>,
) -> Result<T, DecodeError> {
    i8::try_from(code).ok().and_then(from_code).ok_or_else(|| invalid(field, code))
}

pub(super) fn parsed<T: FromStr<Err: ToString>>(
    field: &'static str,
    text: &str,
) -> Result<T, DecodeError> {
    text.parse().map_err(|error| invalid(field, error))
}

pub(super) fn present<T>(field: &'static str, value: Option<T>) -> Result<T, DecodeError> {
    value.ok_or(DecodeError::Missing { field })
}

fn secret(bytes: &[u8]) -> proto::Secret {
    proto::Secret { value: Bytes::copy_from_slice(bytes) }
}
