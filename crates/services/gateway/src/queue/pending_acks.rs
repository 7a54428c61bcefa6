//! A worker's settlements on their way to the leaders. Each has its own result.

use thalweg_access::Rights;
use thalweg_proto::queue::v1 as proto;
use thalweg_rpc::Error;
use thalweg_share_core::{Ack, AckKind, DELAY_MS_MAX, Refusal, Settlement};
use thalweg_types::ErrorCode;
use thalweg_types::access::Operation::Read;

use super::error_of;
use super::token::Token;
use crate::convert;
use crate::shared::Shared;

#[derive(Default)]
pub(super) struct Settling {
    /// The tokens in order, with the reason for each that goes to no leader.
    asked: Vec<(String, Option<Error>)>,
    valid: Vec<Settlement>,
}

impl Settling {
    pub(super) fn new(
        shared: &Shared,
        rights: Rights<'_>,
        settlements: Vec<proto::Settlement>,
    ) -> Self {
        let (image, mut settling) = (shared.feed.image(), Self::default());
        for settlement in settlements {
            let checked = settlement.token.parse().and_then(|Token { at, offset, holder }| {
                let gone = || {
                    Error::new(
                        ErrorCode::UnknownTopicId,
                        "the topic of this delivery does not exist",
                    )
                    .not_applied()
                };
                rights.check(
                    Read.on_topic(image.topic_by_id(at.topic_id).ok_or_else(gone)?.name.as_str()),
                )?;
                let acks = vec![Ack { first: offset, last: offset, kind: kind_of(&settlement)? }];
                settling.valid.push(Settlement { at, holder, acks, parting: None });
                Ok(())
            });
            settling.asked.push((settlement.token, checked.err()));
        }
        settling
    }

    pub(super) fn take_valid(&mut self) -> Vec<Settlement> {
        std::mem::take(&mut self.valid)
    }

    /// `settled` has the leaders' answers to the valid ones.
    pub(super) fn results(self, settled: Vec<Result<(), Refusal>>) -> Vec<proto::Settled> {
        let mut settled = settled.into_iter();
        let result = |(token, refused): (String, Option<Error>)| {
            let error = refused.or_else(|| settled.next()?.err().map(with_outcome));
            proto::Settled { token, error: error.map(|error| error.to_detail()) }
        };
        self.asked.into_iter().map(result).collect()
    }
}

fn kind_of(settlement: &proto::Settlement) -> Result<AckKind, Error> {
    let (delay_ms, cause) = (settlement.delay_ms.map(u64::from), settlement.cause.as_str());
    convert::at_most("delay_ms", delay_ms.unwrap_or(0), DELAY_MS_MAX)?;
    match settlement.verdict() {
        proto::Verdict::Unspecified => Err(Error::invalid_request(
            "verdict must be VERDICT_ACCEPT, VERDICT_RELEASE, VERDICT_REJECT or VERDICT_RENEW",
        )),
        proto::Verdict::Release => Ok(AckKind::Release { delay_ms }),
        _ if delay_ms.is_some() => Err(Error::invalid_request("delay_ms needs VERDICT_RELEASE")),
        proto::Verdict::Accept => Ok(AckKind::Accept),
        proto::Verdict::Reject => {
            Ok(AckKind::Reject { cause: (!cause.is_empty()).then(|| cause.into()) })
        }
        proto::Verdict::Renew => Ok(AckKind::Renew),
    }
}

/// A settlement whose store was not answered may have been stored.
fn with_outcome(refusal: Refusal) -> Error {
    match refusal.is_passing() {
        true => error_of(refusal).outcome_unknown(),
        false => error_of(refusal).not_applied(),
    }
}
