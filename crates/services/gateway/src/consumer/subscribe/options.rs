//! The validated options from the first message of a Subscribe stream.

use std::sync::Arc;
use std::time::Duration;

use thalweg_access::{Refusal, Rights};
use thalweg_client_core::Pattern;
use thalweg_client_core::assignor::UnknownAssignor;
use thalweg_client_core::classic::Assignor;
use thalweg_client_core::membership::{Protocol, Subscription, Terms};
use thalweg_proto::consumer::v1 as proto;
use thalweg_routes::ClientRef;
use thalweg_rpc::Error;
use thalweg_types::access::Operation::Read;
use thalweg_types::{Caller, ErrorCode, IsolationLevel, MemberId};

use super::holding::Holding;
use super::membership::Joining;
use crate::consumer::{fetch, messages};
use crate::convert;
use crate::decode::Form;
use crate::groups::group_id;

/// Most unacknowledged records that a paced client may have.
pub(super) const PACED_RECORDS_MAX: usize = 10_000;

const TOPICS_MAX: usize = 1_000;
/// Longest pattern, assignor, client, instance and member id.
const TEXT_BYTES_MAX: usize = 4_096;
const COMMIT_INTERVAL_MS: (u32, u32) = (5_000, 600_000);
/// Readers wait for the writes of `finish`, and each transaction has a price.
const FINISH_INTERVAL_MS: (u32, u32) = (100, COMMIT_INTERVAL_MS.1);
const REVOCATION_WAIT_MS: (u32, u32) = (10_000, 120_000);
const IDLE_WAIT_MS: (u32, u32) = (300_000, 86_400_000);
const SESSION_TIMEOUT_MS: (u32, u32) = (45_000, 86_400_000);

/// The assignors that classic members offer by default, as in Kafka's own consumers.
const ASSIGNORS_DEFAULT: [Assignor; 2] = [Assignor::Range, Assignor::CooperativeSticky];

/// The coordinator waits this much longer for a revocation than the client may take, to allow for the last commit and heartbeats.
const REVOCATION_MARGIN: Duration = Duration::from_secs(30);

/// Heartbeats of a classic member within one session timeout: one that is lost, or late, costs nothing.
const HEARTBEATS_PER_SESSION: u64 = 15;

/// For the consumer protocol, until the coordinator says otherwise.
const HEARTBEAT_INTERVAL_MS: u64 = 5_000;

/// Pause after a call to the coordinator that failed in a way that may pass.
const RETRY_MS: u64 = 500;

/// The client id of a client that gives none.
const CLIENT_ID_DEFAULT: &str = "grpc";

/// Where reading begins without a committed offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reset {
    Earliest,
    Latest,
    Refuse,
}

#[derive(Debug, Clone)]
pub(super) struct Options {
    pub(super) group: String,
    pub(super) client: ClientRef,
    pub(super) topics: Vec<String>,
    regex: String,
    /// Only for the classic protocol.
    pattern: Option<Pattern>,
    /// The member that the client was on its previous stream.
    pub(super) resumes: Option<MemberId>,
    terms: Terms,
    pub(super) reset: Reset,
    pub(super) isolation: IsolationLevel,
    pub(super) rack: String,
    pub(super) max_bytes: usize,
    pub(super) form: Form,
    /// The client commits its offsets itself, in transactions.
    pub(super) transactional_commits: bool,
    pub(super) is_paced: bool,
    /// A paced client may always hold so many records.
    pub(super) concurrency: usize,
    /// A record waits for the earlier ones of its key.
    pub(super) is_in_key_order: bool,
    pub(super) commit_interval: Duration,
    pub(super) finish_interval: Duration,
    pub(super) revocation_wait: Duration,
    pub(super) idle_wait: Duration,
}

impl Options {
    pub(super) fn from_wire(
        start: proto::SubscribeStart,
        caller: Arc<Caller>,
    ) -> Result<Self, Error> {
        group_id(&start.group_id)?;
        let pattern = text("pattern", start.pattern.clone())?;
        convert::at_most("the number of topics", start.topics.len(), TOPICS_MAX)?;
        if start.topics.is_empty() && pattern.is_none() {
            return Err(Error::invalid_request("topics or pattern is required"));
        }
        let mut terms = terms(&start)?;
        let is_classic = terms.protocol == Protocol::Classic;
        let pattern = pattern.as_deref().filter(|_| is_classic).map(compiled).transpose()?;
        let client_id = text("client_id", start.client_id)?;
        let client_id = client_id.unwrap_or_else(|| CLIENT_ID_DEFAULT.to_owned());
        let max_bytes = fetch::bytes_or("max_bytes", start.max_bytes, messages::BYTES_DEFAULT)?;
        let host = caller.peer.map(|peer| peer.ip().to_string()).unwrap_or_default();
        terms.instance = text("instance_id", start.instance_id)?.map(Into::into);
        let form = Form::from_wire(start.format)?;
        let is_paced = start.paced || start.concurrency > 0;
        for (field, is_set) in [("paced", is_paced), ("filter", start.filter.is_some())] {
            if is_set && form != Form::Records {
                return Err(Error::invalid_request(format!(
                    "{field} requires FETCH_FORMAT_RECORDS"
                )));
            }
        }
        let order = proto::Order::try_from(start.order).map_err(|_| {
            Error::invalid_request(format!("invalid value {} for order", start.order))
        })?;
        if order == proto::Order::Key && start.concurrency == 0 {
            return Err(Error::invalid_request("ORDER_KEY requires concurrency"));
        }
        let concurrency =
            convert::at_most("concurrency", start.concurrency as usize, PACED_RECORDS_MAX)?;
        let idle_wait = ms("idle_wait_ms", start.idle_wait_ms, IDLE_WAIT_MS)?;
        let revocation_wait = match start.revocation_wait_ms {
            // A paced client holds so little that only one slow record can take long.
            0 if is_paced => idle_wait,
            given => ms("revocation_wait_ms", given, REVOCATION_WAIT_MS)?,
        };
        Ok(Self {
            group: start.group_id,
            client: ClientRef::new(client_id, host, caller),
            topics: start.topics,
            regex: start.pattern,
            pattern,
            resumes: text("resume_member_id", start.resume_member_id)?.map(Into::into),
            terms,
            reset: reset(start.offset_reset)?,
            isolation: convert::isolation_level(start.isolation_level)?,
            rack: convert::rack(start.rack)?,
            max_bytes: max_bytes as usize,
            form,
            is_paced,
            concurrency,
            is_in_key_order: concurrency > 1 && order != proto::Order::None,
            finish_interval: ms(
                "commit_interval_ms",
                start.commit_interval_ms,
                FINISH_INTERVAL_MS,
            )?,
            transactional_commits: start.transactional_commits,
            commit_interval: ms(
                "commit_interval_ms",
                start.commit_interval_ms,
                COMMIT_INTERVAL_MS,
            )?,
            revocation_wait,
            idle_wait,
        })
    }

    /// The topic of a stream that can never have another.
    fn only_topic(&self) -> Option<&str> {
        let (first, others) = self.topics.split_first()?;
        (self.regex.is_empty() && others.iter().all(|other| other == first)).then_some(first)
    }

    /// The partition that a message of the client means. It may leave the topic out if the stream has only one.
    pub(super) fn name(&self, topic: String, partition: i32) -> Result<(String, i32), Error> {
        match self.only_topic() {
            _ if !topic.is_empty() => Ok((topic, partition)),
            Some(topic) => Ok((topic.to_owned(), partition)),
            None => Err(Error::invalid_request(
                "the topic must be named, unless the stream subscribes to exactly one",
            )),
        }
    }

    /// The error of [`Reset::Refuse`].
    pub(super) fn refusal(&self, what: impl std::fmt::Display) -> Error {
        let group = convert::shown(&self.group);
        let message = format!(
            "offset_reset is OFFSET_RESET_NONE, and group {group:?} has no valid offset for {what}"
        );
        Error::new(ErrorCode::OffsetOutOfRange, message).not_applied()
    }

    /// Topics that match the pattern are checked when they are assigned.
    pub(super) fn check_rights(&self, rights: Rights<'_>) -> Result<(), Refusal> {
        rights.check(Read.on_group(&self.group))?;
        self.topics.iter().try_for_each(|topic| rights.check(Read.on_topic(topic)))
    }

    pub(super) fn joining(&self, holding: &Arc<Holding>) -> Joining {
        let claim = Some(holding.claim(self.resumes.clone()));
        let rebalance_timeout_ms = millis(self.revocation_wait + REVOCATION_MARGIN);
        Joining {
            terms: Terms { rebalance_timeout_ms, ..self.terms.clone() },
            client: ClientRef { claim, ..self.client.clone() },
            holding: Arc::clone(holding),
            regex: self.regex.clone(),
            pattern: self.pattern.clone(),
        }
    }
}

/// Builds the member's terms. The caller sets the instance id and the rebalance timeout.
fn terms(start: &proto::SubscribeStart) -> Result<Terms, Error> {
    let topics = start.topics.iter().map(|topic| convert::topic_name(topic));
    let mut terms = Terms {
        group: start.group_id.as_str().into(),
        instance: None,
        rack: None,
        subscription: Subscription::Topics(topics.collect::<Result<_, _>>()?),
        protocol: Protocol::Consumer,
        remote_assignor: text("assignor", start.assignor.clone())?,
        assignors: Vec::new(),
        session_timeout_ms: 0,
        heartbeat_interval_ms: HEARTBEAT_INTERVAL_MS,
        rebalance_timeout_ms: 0,
        retry_ms: RETRY_MS,
        topics_age_ms: 0,
    };
    match proto::GroupProtocol::try_from(start.protocol) {
        Ok(proto::GroupProtocol::Unspecified | proto::GroupProtocol::Consumer) => Ok(terms),
        Ok(proto::GroupProtocol::Classic) => {
            terms.protocol = Protocol::Classic;
            terms.assignors = assignors(terms.remote_assignor.take().as_deref())?;
            let timeout = ms("session_timeout_ms", start.session_timeout_ms, SESSION_TIMEOUT_MS)?;
            terms.session_timeout_ms = millis(timeout);
            terms.heartbeat_interval_ms = terms.session_timeout_ms / HEARTBEATS_PER_SESSION;
            Ok(terms)
        }
        Err(_) => {
            Err(Error::invalid_request(format!("invalid value {} for protocol", start.protocol)))
        }
    }
}

/// The assignors of a list, each once, in its order.
fn assignors(list: Option<&str>) -> Result<Vec<Assignor>, Error> {
    let Some(list) = list else { return Ok(ASSIGNORS_DEFAULT.to_vec()) };
    let mut assignors = Vec::new();
    for name in list.split(',').map(str::trim) {
        let assignor = name.parse().map_err(|UnknownAssignor(name)| {
            let names: Vec<_> = Assignor::ALL.iter().map(|one| one.name()).collect();
            let message = format!(
                "unsupported assignor {:?}; the classic protocol supports {}",
                convert::shown(&name),
                names.join(", ")
            );
            Error::new(ErrorCode::UnsupportedAssignor, message).not_applied()
        })?;
        if !assignors.contains(&assignor) {
            assignors.push(assignor);
        }
    }
    Ok(assignors)
}

fn compiled(pattern: &str) -> Result<Pattern, Error> {
    Pattern::new(pattern).map_err(|invalid| {
        let message = format!("pattern: {invalid}");
        Error::new(ErrorCode::InvalidRegularExpression, message).not_applied()
    })
}

fn text(field: &str, text: String) -> Result<Option<String>, Error> {
    convert::at_most(&format!("the size of {field} in bytes"), text.len(), TEXT_BYTES_MAX)?;
    Ok((!text.is_empty()).then_some(text))
}

/// Milliseconds with a default for 0 and a maximum.
fn ms(field: &str, given: u32, (default, max): (u32, u32)) -> Result<Duration, Error> {
    let ms = match convert::at_most(field, given, max)? {
        0 => default,
        ms => ms,
    };
    Ok(Duration::from_millis(ms.into()))
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn reset(value: i32) -> Result<Reset, Error> {
    match proto::OffsetReset::try_from(value) {
        Ok(proto::OffsetReset::Unspecified | proto::OffsetReset::Earliest) => Ok(Reset::Earliest),
        Ok(proto::OffsetReset::Latest) => Ok(Reset::Latest),
        Ok(proto::OffsetReset::None) => Ok(Reset::Refuse),
        Err(_) => Err(Error::invalid_request(format!("invalid value {value} for offset_reset"))),
    }
}
