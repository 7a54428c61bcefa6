//! Quotas: the entities that they limit, and which quota applies to a client (KIP-546, KIP-612).

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use super::SecurityRefusal;
use crate::shared_map::SharedMap;

/// All quotas of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Quotas(SharedMap<(QuotaKind, QuotaEntity), Rate>);

/// Whom a quota limits. `None` is the default: each name that has no quota of its own gets the whole rate.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaEntity {
    /// The name without `User:`.
    User(Option<String>),
    ClientId(Option<String>),
    UserAndClientId(Option<String>, Option<String>),
    Address(Option<IpAddr>),
}

/// What a quota limits, on each node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[repr(u8)]
#[display("{}", self.name())]
pub enum QuotaKind {
    /// Bytes of produce requests a second.
    ProducerBytes = 1,
    /// Bytes of fetched records a second.
    ConsumerBytes = 2,
    /// Percent of one thread's time.
    RequestTime = 3,
    /// Partitions created or deleted a second.
    ControllerMutations = 4,
    /// New connections a second; the only kind for addresses.
    Connections = 5,
}

/// A finite number above 0.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Rate(f64);

/// The quota that applies to a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quota {
    /// All clients of this entity share the rate. It has concrete names only, no defaults.
    pub shared_by: QuotaEntity,
    pub rate: Rate,
}

impl Quotas {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether any entity has a quota of this kind.
    pub fn has(&self, kind: QuotaKind) -> bool {
        self.0.seek(|(other, _)| *other < kind).next().is_some_and(|((next, _), _)| *next == kind)
    }

    /// In order of kind, then of entity.
    pub fn iter(&self) -> impl Iterator<Item = (&QuotaEntity, QuotaKind, Rate)> {
        self.0.iter().map(|((kind, entity), rate)| (entity, *kind, *rate))
    }

    pub fn by_entity(&self) -> BTreeMap<&QuotaEntity, Vec<(QuotaKind, Rate)>> {
        let mut entities = BTreeMap::<_, Vec<_>>::new();
        for (entity, kind, rate) in self.iter() {
            entities.entry(entity).or_default().push((kind, rate));
        }
        entities
    }

    /// The rate that is set for exactly this entity.
    pub fn get(&self, entity: &QuotaEntity, kind: QuotaKind) -> Option<Rate> {
        let mut following = self.0.seek(|(its_kind, its)| (*its_kind, its) < (kind, entity));
        let ((its_kind, its), rate) = following.next()?;
        (*its_kind == kind && its == entity).then_some(*rate)
    }

    /// The most specific quota of a client, in Kafka's order: its user's before the default user's before its client id's.
    pub fn of_client(&self, user: &str, client_id: &str, kind: QuotaKind) -> Option<Quota> {
        use QuotaEntity::{ClientId, User, UserAndClientId};
        let (user, id) = (|| Some(user.to_owned()), || Some(client_id.to_owned()));
        let by_precedence = [
            UserAndClientId(user(), id()),
            UserAndClientId(user(), None),
            User(user()),
            UserAndClientId(None, id()),
            UserAndClientId(None, None),
            User(None),
            ClientId(id()),
            ClientId(None),
        ];
        let (entity, rate) = by_precedence.iter().find_map(|it| Some((it, self.get(it, kind)?)))?;
        let shared_by = match entity {
            UserAndClientId(..) => UserAndClientId(user(), id()),
            User(_) => User(user()),
            _ => ClientId(id()),
        };
        Some(Quota { shared_by, rate })
    }

    /// The quota of new connections from an address.
    pub fn of_address(&self, address: IpAddr) -> Option<Quota> {
        let shared_by = QuotaEntity::Address(Some(address.to_canonical()));
        let of = |entity: &QuotaEntity| self.get(entity, QuotaKind::Connections);
        let rate = of(&shared_by).or_else(|| of(&QuotaEntity::Address(None)))?;
        Some(Quota { shared_by, rate })
    }

    pub(crate) fn set(&mut self, entity: &QuotaEntity, kind: QuotaKind, rate: Option<Rate>) {
        let key = (kind, entity.clone());
        match rate {
            Some(rate) => self.0.insert(key, rate),
            None => self.0.remove(&key),
        }
    }
}

impl QuotaEntity {
    pub const USER: &'static str = "user";
    pub const CLIENT_ID: &'static str = "client-id";
    pub const ADDRESS: &'static str = "ip";

    /// From Kafka's pairs of entity type and name, in any order.
    pub fn from_parts<'a>(
        parts: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
    ) -> Result<Self, SecurityRefusal> {
        let mut parts: Vec<_> = parts.into_iter().collect();
        parts.sort_unstable();
        let own = |name: Option<&str>| name.map(str::to_owned);
        match parts[..] {
            [(Self::USER, user)] => Ok(Self::User(own(user))),
            [(Self::CLIENT_ID, id)] => Ok(Self::ClientId(own(id))),
            [(Self::CLIENT_ID, id), (Self::USER, user)] => {
                Ok(Self::UserAndClientId(own(user), own(id)))
            }
            [(Self::ADDRESS, address)] => match address.map(IpAddr::from_str).transpose() {
                Ok(address) => Ok(Self::Address(address.map(|it| it.to_canonical()))),
                Err(_) => Err(SecurityRefusal::InvalidQuota(
                    "an entity of type ip must be named by an IP address".to_owned(),
                )),
            },
            _ => Err(SecurityRefusal::InvalidQuota(
                "the entity must be a user, a client-id, both, or an ip".to_owned(),
            )),
        }
    }

    /// Kafka's pairs of entity type and name.
    pub fn parts(&self) -> Vec<(&'static str, Option<String>)> {
        match self.clone() {
            Self::User(user) => vec![(Self::USER, user)],
            Self::ClientId(id) => vec![(Self::CLIENT_ID, id)],
            Self::UserAndClientId(user, id) => vec![(Self::USER, user), (Self::CLIENT_ID, id)],
            Self::Address(address) => vec![(Self::ADDRESS, address.map(|it| it.to_string()))],
        }
    }
}

impl QuotaKind {
    pub const ALL: [Self; 5] = [
        Self::ProducerBytes,
        Self::ConsumerBytes,
        Self::RequestTime,
        Self::ControllerMutations,
        Self::Connections,
    ];

    /// As Kafka names it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::ProducerBytes => "producer_byte_rate",
            Self::ConsumerBytes => "consumer_byte_rate",
            Self::RequestTime => "request_percentage",
            Self::ControllerMutations => "controller_mutation_rate",
            Self::Connections => "connection_creation_rate",
        }
    }
}

impl Rate {
    pub fn new(value: f64) -> Option<Self> {
        (value.is_finite() && value > 0.0).then_some(Self(value))
    }

    pub fn get(self) -> f64 {
        self.0
    }
}

/// A rate is never NaN.
impl Eq for Rate {}

impl FromStr for QuotaKind {
    type Err = SecurityRefusal;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::ALL.into_iter().find(|kind| kind.name() == text).ok_or_else(|| {
            let names = Self::ALL.map(Self::name).join(", ");
            let shown: String = text.chars().take(64).collect();
            SecurityRefusal::InvalidQuota(format!("{shown:?} is not one of: {names}"))
        })
    }
}

/// As in `user "alice", default client-id`.
impl fmt::Display for QuotaEntity {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = self.parts().into_iter().map(|(kind, name)| match name {
            Some(name) => format!("{kind} {name:?}"),
            None => format!("default {kind}"),
        });
        formatter.write_str(&parts.collect::<Vec<_>>().join(", "))
    }
}
