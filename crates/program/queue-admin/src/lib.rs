//! A queue as its operator sees it, through the public gRPC services. `thalweg queue`, `thalweg dlq` and the console share it.
//!
//! | module | job |
//! |---|---|
//! | `cause` | compares dead letters' causes |
//! | `jobs` | counts the unfinished records by their state |
//! | `letter` | one dead letter, and the choice of some |
//! | `pending` | reads the dead letters that were neither sent back nor discarded |
//! | `progress` | remembers which those are, in a group's offsets |
//! | `redrive` | sends them back |

mod cause;
mod jobs;
mod letter;
mod pending;
mod progress;
mod redrive;

use thalweg_proto::common::v1::ErrorDetail;
use thalweg_proto::consumer::v1::{SearchRequest, SearchResponse};
use thalweg_proto::stubs::Transport;
use thalweg_rpc::Clients;
use tonic::{Response, Status};

pub use cause::{SimilarCauses, cause_kind};
pub use jobs::{Jobs, is_queue_config};
pub use letter::{Choice, Letter, Origin};
pub use pending::{LETTERS_COUNTED_MAX, Pending, Tally};
pub use redrive::{IfMissing, Redrive, Sent};

/// A gateway as its caller reaches it, with that caller's patience and errors.
pub trait Gateway: Sync {
    type Transport: Transport + Clone;
    type Error: Send;

    fn clients(&self) -> &Clients<Self::Transport>;

    /// Fails if a partition keeps failing, because callers repeat the search until no range remains.
    fn search(
        &self,
        request: &SearchRequest,
    ) -> impl Future<Output = Result<SearchResponse, Self::Error>> + Send;

    fn error(&self, fault: Fault) -> Self::Error;

    fn is_unknown_topic(error: &Self::Error) -> bool;
}

#[derive(Debug)]
pub enum Fault {
    Call(Status),
    /// The part of a call that the text names was refused.
    Refused(String, ErrorDetail),
    /// The request does not fit the queue as it is.
    Unfit(String),
    /// Why a dead letter cannot be sent back.
    Missing(String),
}

fn answer<G: Gateway, T>(gateway: &G, result: Result<Response<T>, Status>) -> Result<T, G::Error> {
    result.map(Response::into_inner).map_err(|status| gateway.error(Fault::Call(status)))
}

/// Fails if the part of a response that `what` names has an error.
fn check<G: Gateway>(gateway: &G, what: &str, error: Option<ErrorDetail>) -> Result<(), G::Error> {
    error.map_or(Ok(()), |error| Err(gateway.error(Fault::Refused(what.to_owned(), error))))
}
