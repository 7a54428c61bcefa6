//! Notifies the audit log of the changes that clients make through this node, in either protocol.

use std::fmt::Debug;

use thalweg_metadata_core::access::{Altered, SecurityChange};
use thalweg_proto::admin::v1::Recovery;
use thalweg_proto::internal::controller::v1::UncleanElection;
use thalweg_rpc::Error;
use thalweg_types::{Caller, ErrorCode};

/// Its methods must not block.
pub trait ChangeObserver: Debug + Send + Sync {
    fn altered(&self, caller: &Caller, change: &SecurityChange, result: Result<&Altered, &Error>);

    /// A request about brokers that was carried out, or may have been. The action's name is stored, so it must not change.
    fn administered(&self, caller: &Caller, action: &str, detail: &str);

    /// Only for an election that took place.
    fn elected_unclean(&self, caller: &Caller, election: &UncleanElection);

    /// Only for a recovery that was executed.
    fn recovered(&self, caller: &Caller, recovery: &Recovery);
}

/// Runs a call in a task of its own, so that a client cannot hide its change by hanging up.
pub(crate) async fn to_the_end<T: Send + 'static>(
    call: impl Future<Output = Result<T, Error>> + Send + 'static,
) -> Result<T, Error> {
    let stopped = |_| Error::new(ErrorCode::BrokerNotAvailable, "this node is shutting down");
    tokio::spawn(call).await.map_err(stopped).map_err(Error::outcome_unknown)?
}
