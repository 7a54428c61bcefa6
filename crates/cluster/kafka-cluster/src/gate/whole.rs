//! The responses to requests that are refused as a whole. Most come from the schema; these are the exceptions.

use std::collections::BTreeSet;

use thalweg_access::Refusal;
use thalweg_kafka::messages::alter_user_scram_credentials::AlterUserScramCredentialsResult;
use thalweg_kafka::messages::{
    AlterUserScramCredentialsResponse, JoinGroupResponse, OffsetFetchResponse,
};
use thalweg_kafka::{Reply, Request, Response};

use super::check::Check;

/// First version of OffsetFetch with an error for the whole group.
const FETCH_ERROR_SINCE: i16 = 2;

/// First version of JoinGroup whose response can be without a protocol.
const NO_PROTOCOL_SINCE: i16 = 7;

pub(super) fn refuse(check: &Check<'_>, request: &Request, refusal: &Refusal) -> Reply {
    let error_code = refusal.code.code();
    match request {
        Request::Produce(request) if request.acks == 0 => Reply::Close,
        Request::JoinGroup(_) if check.version >= NO_PROTOCOL_SINCE => {
            JoinGroupResponse { error_code, protocol_name: None, ..Default::default() }.into()
        }
        Request::OffsetFetch(_) if check.version >= FETCH_ERROR_SINCE => {
            OffsetFetchResponse { error_code, ..Default::default() }.into()
        }
        // One result for each user, however often the request names it.
        Request::AlterUserScramCredentials(request) => {
            let deleted = request.deletions.iter().map(|one| one.name.as_str());
            let set = request.upsertions.iter().map(|one| one.name.as_str());
            let users: BTreeSet<_> = deleted.chain(set).collect();
            let results = users.into_iter().map(|user| AlterUserScramCredentialsResult {
                user: user.into(),
                error_code,
                error_message: check.message(refusal),
            });
            let results = results.collect();
            AlterUserScramCredentialsResponse { results, ..Default::default() }.into()
        }
        request => {
            let response: Option<Response> = check.refuse(request, refusal);
            response.map_or(Reply::Close, Reply::Response)
        }
    }
}
