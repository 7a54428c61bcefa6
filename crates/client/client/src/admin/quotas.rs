//! Client quotas (KIP-546).

use std::collections::BTreeMap;

use thalweg_kafka_codec::KafkaString;
use thalweg_kafka_codec::messages::alter_client_quotas::{
    AlteredEntity, QuotaAlteration, QuotaOperation,
};
use thalweg_kafka_codec::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use super::items::{check, malformed, text};
use super::rounds::{Effect, Target};
use super::{Admin, Results};
use crate::Error;

const USER: &str = "user";
const CLIENT_ID: &str = "client-id";
const IP: &str = "ip";

/// The entity that a quota applies to: a user, a client id, both together, or an address.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QuotaEntity {
    /// The user's name, without `User:`.
    pub user: Option<QuotaName>,
    /// The `client.id`.
    pub client_id: Option<QuotaName>,
    /// The client's IP address.
    pub ip: Option<QuotaName>,
}

/// One part of a [`QuotaEntity`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaName {
    /// The default for all that have no quota of their own.
    Default,
    /// Exactly this one.
    Named(String),
}

impl QuotaEntity {
    /// One user.
    pub fn user(name: &str) -> Self {
        Self { user: Some(QuotaName::Named(name.to_owned())), ..Self::default() }
    }

    /// One client id.
    pub fn client_id(id: &str) -> Self {
        Self { client_id: Some(QuotaName::Named(id.to_owned())), ..Self::default() }
    }

    fn on_the_wire(&self) -> Vec<AlteredEntity> {
        let parts = [(USER, &self.user), (CLIENT_ID, &self.client_id), (IP, &self.ip)];
        let parts = parts.into_iter().filter_map(|(entity_type, name)| {
            let entity_name = match name.as_ref()? {
                QuotaName::Default => None,
                QuotaName::Named(name) => Some(name.as_str().into()),
            };
            Some(AlteredEntity { entity_type: entity_type.into(), entity_name })
        });
        parts.collect()
    }

    fn read(
        parts: impl Iterator<Item = (KafkaString, Option<KafkaString>)>,
    ) -> Result<Self, Error> {
        let mut entity = Self::default();
        for (entity_type, name) in parts {
            let part = match entity_type.as_str() {
                USER => &mut entity.user,
                CLIENT_ID => &mut entity.client_id,
                IP => &mut entity.ip,
                other => {
                    return Err(malformed(&format!("has a quota of the unknown type {other:?}")));
                }
            };
            *part = Some(text(name).map_or(QuotaName::Default, QuotaName::Named));
        }
        Ok(entity)
    }
}

impl Admin {
    /// All quotas: for each entity, its values by name, such as `producer_byte_rate`.
    pub async fn list_quotas(&self) -> Result<BTreeMap<QuotaEntity, BTreeMap<String, f64>>, Error> {
        let request = |_| DescribeClientQuotasRequest::default();
        self.one(Effect::Read, Target::Controller, request, |response| {
            check(response.error_code, &response.error_message)?;
            let quotas = response.entries.into_iter().flatten().map(|quota| {
                let parts = quota.entity.into_iter().map(|it| (it.entity_type, it.entity_name));
                let values = quota.values.into_iter().map(|it| (it.key.to_string(), it.value));
                Ok((QuotaEntity::read(parts)?, values.collect()))
            });
            quotas.collect()
        })
        .await
    }

    /// Sets quotas by name, or removes them with `None`. An entity may appear several times.
    pub async fn alter_quotas(
        &self,
        changes: &[(QuotaEntity, &str, Option<f64>)],
    ) -> Results<QuotaEntity> {
        let mut by_entity = BTreeMap::<_, Vec<_>>::new();
        for (entity, key, value) in changes {
            let (key, remove) = ((*key).into(), value.is_none());
            let operation = QuotaOperation { key, value: value.unwrap_or(0.0), remove };
            by_entity.entry(entity.clone()).or_default().push(operation);
        }
        self.each(
            Effect::Write,
            by_entity.into_iter().collect(),
            |_| Target::Controller,
            |changes, _| {
                let entries = changes.iter();
                let entries = entries.map(|(it, ops)| QuotaAlteration {
                    entity: it.on_the_wire(),
                    ops: ops.clone(),
                });
                AlterClientQuotasRequest { entries: entries.collect(), validate_only: false }
            },
            |response, _| {
                let results = response.entries.into_iter().map(|result| {
                    let parts =
                        result.entity.into_iter().map(|it| (it.entity_type, it.entity_name));
                    Ok((QuotaEntity::read(parts)?, check(result.error_code, &result.error_message)))
                });
                results.collect()
            },
        )
        .await
    }
}
