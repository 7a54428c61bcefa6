//! Validates a worker's acknowledgements (`Settlement` in the API), and matches the leaders' results to them.
//!
//! A worker mostly accepts its records in order. Those travel as one range, because a leader pays for
//! each acknowledgement and hardly for its length.

use thalweg_access::Rights;
use thalweg_proto::queue::v1 as proto;
use thalweg_rpc::Error;
use thalweg_share_core::{AckType, Acknowledgements, DELAY_MS_MAX, ShareError};
use thalweg_types::access::Operation::Read;
use thalweg_types::{ErrorCode, GroupId, Offset};

use super::token::Token;
use super::{acknowledge, error_of};
use crate::convert;
use crate::shared::Shared;

#[derive(Default)]
pub(super) struct PendingAcks {
    /// The tokens in request order. An invalid acknowledgement has its error here, and is not sent to a leader.
    asked: Vec<(Option<Error>, String)>,
    valid: Vec<Acknowledgements>,
    /// For each of those: its first record, and the number of records.
    runs: Vec<(Token, i64)>,
}

impl PendingAcks {
    pub(super) fn new(
        shared: &Shared,
        rights: Rights<'_>,
        acknowledgements: Vec<proto::Settlement>,
    ) -> Self {
        let (image, mut valid, mut runs) =
            (shared.feed.image(), Vec::<Acknowledgements>::new(), Vec::<(Token, i64)>::new());
        let mut check = |acknowledgement: &proto::Settlement| {
            let token: Token = acknowledgement.token.parse()?;
            let kind = ack_type_of(acknowledgement);
            if let Some((first, count)) = runs.last_mut()
                && token
                    == (Token { offset: Offset(first.offset.0.saturating_add(*count)), ..*first })
                && let Some(ack) = valid.last_mut().and_then(|it| it.acks.last_mut())
                && (&ack.kind, &kind) == (&AckType::Accept, &Ok(AckType::Accept))
            {
                (ack.last, *count) = (token.offset, *count + 1);
                return Ok(());
            }
            let topic = image.topic_by_id(token.at.topic_id).ok_or_else(|| {
                Error::new(ErrorCode::UnknownTopicId, "the topic of this delivery does not exist")
            })?;
            rights.check(Read.on_topic(topic.name.as_str()))?;
            valid.push(token.acknowledgement(kind?));
            runs.push((token, 1));
            Ok(())
        };
        let asked = acknowledgements.into_iter().map(|it| (check(&it).err(), it.token)).collect();
        Self { asked, valid, runs }
    }

    pub(super) fn take_valid(&mut self) -> Vec<Acknowledgements> {
        std::mem::take(&mut self.valid)
    }

    /// `ack_results` has the leaders' answers to the valid acknowledgements.
    pub(super) async fn results(
        self,
        shared: &Shared,
        group: &GroupId,
        ack_results: Vec<Result<(), ShareError>>,
    ) -> Vec<proto::Settled> {
        let runs = || self.runs.iter().zip(&ack_results);
        // One record whose lock has ended makes the leader refuse its whole range.
        let is_doubtful = |count: i64, result: &Result<(), ShareError>| {
            count > 1 && result.as_ref().is_err_and(|it| it.code == ErrorCode::InvalidRecordState)
        };
        let mut singles = Vec::new();
        for ((first, count), _) in runs().filter(|((_, count), result)| is_doubtful(*count, result))
        {
            let tokens =
                (0..*count).map(|n| Token { offset: Offset(first.offset.0 + n), ..*first });
            singles.extend(tokens.map(|token| token.acknowledgement(AckType::Accept)));
        }
        let singles =
            if singles.is_empty() { Vec::new() } else { acknowledge(shared, group, singles).await };
        let (mut singles, mut all) = (singles.into_iter(), Vec::new());
        for ((_, count), result) in runs() {
            if is_doubtful(*count, result) {
                all.extend(singles.by_ref().take(*count as usize));
            } else {
                all.extend(std::iter::repeat_n(result.clone(), *count as usize));
            }
        }
        let mut ack_results = all.into_iter();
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
