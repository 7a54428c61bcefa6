//! Calls to a group's coordinator, wherever it is now.

use std::time::Duration;

use parking_lot::Mutex;
use thalweg_types::{CoordinatorKey, ErrorCode, GroupId, MemberId, NodeId, Outcome, Uuid};

use crate::cluster::{Call, Cluster, Connection, random};
use crate::{Error, ErrorKind, Operation};

/// While a call waits, the cluster is asked this often whether another node has taken over. A JoinGroup may wait for minutes,
/// so its own timeout cannot tell a slow rebalance from a dead coordinator.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// The protocol's strings have a 15-bit length.
const GROUP_ID_BYTES_MAX: usize = i16::MAX as usize;

/// A dedicated connection to one group's coordinator. It carries one call at a time.
pub(crate) struct Coordinator<'a> {
    cluster: &'a Cluster,
    group: &'a GroupId,
    /// Taken out during a call, so that a cancelled call closes the connection and does not block later calls.
    idle: Mutex<Option<(NodeId, Connection)>>,
}

impl<'a> Coordinator<'a> {
    pub(crate) fn new(cluster: &'a Cluster, group: &'a GroupId) -> Self {
        Self { cluster, group, idle: Mutex::new(None) }
    }

    /// One attempt. `build` gets the highest common version, and returns the request with the version to send it in.
    pub(crate) async fn call<R: Call>(
        &self,
        extra_wait: Duration,
        build: impl FnOnce(i16) -> Result<(i16, R), Error>,
    ) -> Result<R::Response, Error> {
        let node = Box::pin(self.cluster.coordinator(&self.key())).await?;
        let calling = async {
            let idle =
                self.idle.lock().take().filter(|(id, idle)| *id == node && !idle.is_closed());
            let connection = match idle {
                Some((_, connection)) => connection,
                None => self.cluster.dedicated(node).await?,
            };
            let (version, request) = build(connection.version::<R>()?)?;
            let response = connection.call_at(version, request, extra_wait).await?;
            *self.idle.lock() = Some((node, connection));
            Ok(response)
        };
        let result = tokio::select! {
            biased;
            result = calling => result,
            () = self.departure(node) => {
                let message = format!("node {node} is no longer the coordinator");
                Err(Error::new(R::OPERATION, ErrorKind::Network, message).with_outcome(Outcome::Unknown))
            }
        };
        result.inspect_err(|_| self.cluster.forget_coordinator(&self.key()))
    }

    /// Call this with the error code of every response.
    pub(crate) fn note(&self, code: ErrorCode) {
        if matches!(code, ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable) {
            self.cluster.forget_coordinator(&self.key());
        }
    }

    /// Ends when `node` drops out of the metadata, or when the cluster names another coordinator.
    async fn departure(&self, node: NodeId) {
        let mut metadata = self.cluster.watch();
        let was_listed = metadata.borrow().nodes.contains_key(&node);
        let unlisted = async {
            // The cluster outlives this call, so the channel stays open.
            let _ = metadata
                .wait_for(|metadata| was_listed && !metadata.nodes.contains_key(&node))
                .await;
        };
        let replaced = async {
            loop {
                tokio::time::sleep(CHECK_INTERVAL).await;
                self.cluster.forget_coordinator(&self.key());
                if Box::pin(self.cluster.coordinator(&self.key()))
                    .await
                    .is_ok_and(|now| now != node)
                {
                    return;
                }
            }
        };
        tokio::select! {
            () = unlisted => {}
            () = replaced => {}
        }
    }

    fn key(&self) -> CoordinatorKey<'a> {
        CoordinatorKey::Group(self.group.as_str())
    }
}

pub(crate) fn group_id(name: &str) -> Result<GroupId, Error> {
    if name.trim().is_empty() || name.len() > GROUP_ID_BYTES_MAX {
        let message =
            format!("a group's name must not be blank or longer than {GROUP_ID_BYTES_MAX} bytes");
        return Err(Error::new(Operation::Configure, ErrorKind::InvalidArgument, message));
    }
    Ok(name.into())
}

pub(crate) fn new_member_id() -> MemberId {
    Uuid::from_random_bits(u128::from(random()) << 64 | u128::from(random())).to_string().into()
}
