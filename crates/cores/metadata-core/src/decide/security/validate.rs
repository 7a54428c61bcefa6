//! Validation of ACLs, memberships, credentials and quotas.
//!
//! A name that could never match is refused: a mistyped deny ACL would otherwise fail silently.

use std::collections::BTreeMap;

use thalweg_types::access::{CLUSTER_RESOURCE_NAME, ResourceType};
use thalweg_types::{SCRAM_ITERATIONS, ScramCredential, ScramMechanism, TopicName};

use crate::access::{
    EVERYONE, FirstUser, Membership, NAME_BYTES_MAX, Pattern, QuotaEntity, QuotaKind, Rate, Rule,
    SecurityRefusal, WILDCARD,
};

/// Clients make salts of 16 to 64 bytes.
const SALT_BYTES_MAX: usize = 256;

impl FirstUser {
    /// Refuses a name or credential that no user may have.
    pub fn validate(&self) -> Result<(), SecurityRefusal> {
        credentials(&self.name, &self.credentials)
    }
}

impl Rule {
    pub fn validate(&self) -> Result<(), SecurityRefusal> {
        rule(self)
    }
}

impl Membership {
    pub fn validate(&self) -> Result<(), SecurityRefusal> {
        membership(self)
    }
}

impl QuotaEntity {
    pub fn validate(&self, kind: QuotaKind, rate: f64) -> Result<(), SecurityRefusal> {
        quotas(self, &[(kind, Some(rate))]).map(drop)
    }
}

pub(super) fn rule(rule: &Rule) -> Result<(), SecurityRefusal> {
    let check = || {
        resource(rule)?;
        match rule.principal.as_str() {
            EVERYONE => Ok(()),
            other => principal(other, &["User", "Group", "Role"]),
        }
    };
    check().map_err(SecurityRefusal::InvalidRule)
}

fn resource(rule: &Rule) -> Result<(), String> {
    name("the resource name", &rule.name)?;
    match (rule.resource, rule.pattern, rule.name.as_str()) {
        (ResourceType::Cluster, _, other) if other != CLUSTER_RESOURCE_NAME => {
            Err(format!("the only name of the cluster is {CLUSTER_RESOURCE_NAME}"))
        }
        (_, Pattern::Prefix, WILDCARD) => {
            Err("a prefix is no pattern: to match every name, give * as a literal".to_owned())
        }
        // No topic has these names, but one may begin with dots.
        (_, Pattern::Literal, WILDCARD) | (_, Pattern::Prefix, "." | "..") => Ok(()),
        (ResourceType::Topic, _, topic) => TopicName::new(topic)
            .map(drop)
            .map_err(|reason| format!("no topic can match {topic:?}: {reason}")),
        _ => Ok(()),
    }
}

pub(super) fn membership(Membership { member, role }: &Membership) -> Result<(), SecurityRefusal> {
    let check = || {
        name("the role's name", role)?;
        if role == WILDCARD || role.contains(':') {
            return Err(format!("{role:?} is no role's name: give one without \"Role:\" or *"));
        }
        principal(member, &["User", "Group"])
    };
    check().map_err(SecurityRefusal::InvalidMembership)
}

pub(super) fn user(user: &str) -> Result<(), SecurityRefusal> {
    let checked = name("the user's name", user).and_then(|()| match user {
        WILDCARD | "ANONYMOUS" => Err(format!("the name {user} is reserved")),
        _ => Ok(()),
    });
    checked.map_err(SecurityRefusal::InvalidCredential)
}

pub(super) fn credentials(
    name: &str,
    credentials: &[(ScramMechanism, ScramCredential)],
) -> Result<(), SecurityRefusal> {
    user(name)?;
    let checked = match credentials {
        [(mechanism, only)] => credential(*mechanism, only),
        [one, other] if one.0 != other.0 => {
            credential(one.0, &one.1).and_then(|()| credential(other.0, &other.1))
        }
        _ => Err("give one credential, or one for each mechanism".to_owned()),
    };
    checked.map_err(SecurityRefusal::InvalidCredential)
}

pub(super) fn quotas(
    entity: &QuotaEntity,
    rates: &[(QuotaKind, Option<f64>)],
) -> Result<BTreeMap<QuotaKind, Option<Rate>>, SecurityRefusal> {
    let check = || {
        for (part, given) in entity.parts() {
            given.map_or(Ok(()), |given| name(&format!("the name of the {part}"), &given))?;
        }
        let mut checked = BTreeMap::new();
        for &(kind, value) in rates {
            if (kind == QuotaKind::Connections) != matches!(entity, QuotaEntity::Address(_)) {
                // Tools that reset an entity remove every kind.
                if value.is_none() {
                    continue;
                }
                return Err(format!("{kind} does not apply to {entity}"));
            }
            if checked.insert(kind, value.map(|value| rate(kind, value)).transpose()?).is_some() {
                return Err(format!("{kind} is listed more than once"));
            }
        }
        Ok(checked)
    };
    check().map_err(SecurityRefusal::InvalidQuota)
}

fn rate(kind: QuotaKind, value: f64) -> Result<Rate, String> {
    let rate = Rate::new(value).ok_or_else(|| format!("{kind} must be above 0, not {value}"))?;
    let may_have_fraction = matches!(kind, QuotaKind::RequestTime | QuotaKind::ControllerMutations);
    if value.fract() != 0.0 && !may_have_fraction {
        return Err(format!("{kind} must be a whole number, not {value}"));
    }
    Ok(rate)
}

fn credential(mechanism: ScramMechanism, credential: &ScramCredential) -> Result<(), String> {
    let ScramCredential { salt, iterations, stored_key, server_key } = credential;
    if !SCRAM_ITERATIONS.contains(iterations) {
        let (min, max) = SCRAM_ITERATIONS.into_inner();
        return Err(format!("iterations must be from {min} to {max}, not {iterations}"));
    }
    if !(1..=SALT_BYTES_MAX).contains(&salt.len()) {
        return Err(format!("the salt must have 1 to {SALT_BYTES_MAX} bytes, not {}", salt.len()));
    }
    let key_bytes = mechanism.key_bytes();
    if stored_key.len() != key_bytes || server_key.len() != key_bytes {
        return Err(format!("the keys of {mechanism} must have {key_bytes} bytes"));
    }
    Ok(())
}

fn principal(principal: &str, types: &[&str]) -> Result<(), String> {
    // The type does not count towards the limit, so that every user and role can be named.
    let (given, own_name) = principal.split_once(':').unwrap_or(("", principal));
    name("the principal's name", own_name)?;
    if !types.contains(&given) {
        return Err(format!("the principal must start with one of {}:", types.join(":, ")));
    }
    if own_name == WILDCARD {
        return Err(format!("{principal} is not supported; only a rule may name {EVERYONE}"));
    }
    Ok(())
}

fn name(what: &str, text: &str) -> Result<(), String> {
    if !(1..=NAME_BYTES_MAX).contains(&text.len()) {
        return Err(format!("{what} must have 1 to {NAME_BYTES_MAX} bytes, not {}", text.len()));
    }
    if text.contains(|it: char| it.is_control() || it == '\u{feff}') {
        return Err(format!("{what} has a control character or byte order mark: {text:?}"));
    }
    if text.trim() != text {
        return Err(format!("{what} starts or ends with a space: {text:?}"));
    }
    Ok(())
}
