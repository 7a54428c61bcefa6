//! Validates a worker's acknowledgements (`Settlement` in the API), and matches the leaders' results to them.

use thalweg_access::Rights;
use thalweg_proto::queue::v1 as proto;
use thalweg_rpc::Error;
use thalweg_share_core::{AckType, Acknowledgements, DELAY_MS_MAX, ShareError};
use thalweg_types::ErrorCode;
use thalweg_types::access::Operation::Read;

use super::error_of;
use super::token::Token;
use crate::convert;
use crate::shared::Shared;

#[derive(Default)]
pub(super) struct PendingAcks {
    /// The tokens in request order. An invalid acknowledgement has its error here, and is not sent to a leader.
    asked: Vec<(Option<Error>, String)>,
    valid: Vec<Acknowledgements>,
}

impl PendingAcks {
    pub(super) fn new(
        shared: &Shared,
        rights: Rights<'_>,
        acknowledgements: Vec<proto::Settlement>,
    ) -> Self {
        let (image, mut valid) = (shared.feed.image(), Vec::new());
        let mut check = |acknowledgement: &proto::Settlement| {
            let token: Token = acknowledgement.token.parse()?;
            let topic = image.topic_by_id(token.at.topic_id).ok_or_else(|| {
                Error::new(ErrorCode::UnknownTopicId, "the topic of this delivery does not exist")
            })?;
            rights.check(Read.on_topic(topic.name.as_str()))?;
            valid.push(token.acknowledgement(ack_type_of(acknowledgement)?));
            Ok(())
        };
        let asked = acknowledgements.into_iter().map(|it| (check(&it).err(), it.token)).collect();
        Self { asked, valid }
    }

    pub(super) fn take_valid(&mut self) -> Vec<Acknowledgements> {
        std::mem::take(&mut self.valid)
    }

    /// `ack_results` has the leaders' answers to the valid acknowledgements.
    pub(super) fn results(self, ack_results: Vec<Result<(), ShareError>>) -> Vec<proto::Settled> {
        let mut ack_results = ack_results.into_iter();
        let result = |(refused, token): (Option<Error>, String)| {
            let error = refused.or_else(|| ack_results.next()?.err().map(with_outcome));
            proto::Settled { token, error: error.map(|error| error.to_detail()) }
        };
        self.asked.into_iter().map(result).collect()
    }
}

fn ack_type_of(acknowledgement: &proto::Settlement) -> Result<AckType, Error> {
    let delay_ms = acknowledgement.delay_ms.map(u64::from);
    let cause = Some(acknowledgement.cause.as_str()).filter(|it| !it.is_empty()).map(Into::into);
    convert::at_most("delay_ms", delay_ms.unwrap_or(0), DELAY_MS_MAX)?;
    match acknowledgement.verdict() {
        proto::Verdict::Unspecified => Err(Error::invalid_request(
            "verdict must be VERDICT_ACCEPT, VERDICT_RELEASE, VERDICT_REJECT or VERDICT_RENEW",
        )),
        proto::Verdict::Release => Ok(AckType::Release { delay_ms, cause }),
        _ if delay_ms.is_some() => Err(Error::invalid_request("delay_ms needs VERDICT_RELEASE")),
        proto::Verdict::Accept => Ok(AckType::Accept),
        proto::Verdict::Reject => Ok(AckType::Reject { cause }),
        proto::Verdict::Renew => Ok(AckType::Renew),
    }
}

/// After a transient error the outcome is unknown, because a store that was not answered may still have been committed.
fn with_outcome(error: ShareError) -> Error {
    if error.is_transient() {
        error_of(error).outcome_unknown()
    } else {
        error_of(error).not_applied()
    }
}
