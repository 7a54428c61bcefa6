//! Refuses calls that reach the wrong kind of node: group or transaction calls at a broker, and record calls at a coordinator.
//!
//! Clients take every node that they are shown for a Kafka broker. They judge the cluster by the calls that any one of them offers, and
//! send some calls to all. So every node offers every call, and answers like a broker that leads or coordinates nothing.

use thalweg_kafka::messages::FetchResponse;
use thalweg_kafka::{Reply, Request};
use thalweg_types::ErrorCode;

/// The refusal that the schema describes, except for the two calls that need another.
pub(crate) fn refuse(request: &Request, code: ErrorCode, version: i16) -> Reply {
    match request {
        // A producer that expects no answer looks for the leaders when its connection is closed.
        Request::Produce(request) if request.acks == 0 => Reply::Close,
        Request::Fetch(request) if request.session_epoch > 0 => {
            let error_code = ErrorCode::FetchSessionIdNotFound.code();
            FetchResponse { error_code, ..Default::default() }.into()
        }
        request => request.refuse(code, version).map_or(Reply::Close, Reply::Response),
    }
}
