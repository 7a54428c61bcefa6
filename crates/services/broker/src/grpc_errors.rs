//! Converts errors for gRPC callers. Each carries its outcome, and a leader hint if it is about leadership.

use thalweg_rpc::{Error, LeaderHint};
use thalweg_types::{LeaderEpoch, NodeId, Outcome, TopicPartition};

use crate::broker::Broker;
use crate::error::{AppendError, FetchError, NotLeading, ProduceError, Unknown};

/// A partition's leader and its epoch, as far as a refusal names them.
type Leader = (NodeId, LeaderEpoch);

/// Which leader an error names, if it is about leadership at all.
trait NamesLeader {
    fn leader(&self) -> Option<Leader>;
}

impl Broker {
    /// The error for a batch that was not acknowledged. A leader hint gives the leader's address on `listener`.
    pub fn not_produced(&self, error: &ProduceError, at: &TopicPartition, listener: &str) -> Error {
        let rpc_error = Error::new(error.code(), error.to_string());
        let rpc_error = Error { record_errors: error.record_errors().into(), ..rpc_error };
        let rpc_error = match error.outcome() {
            Outcome::NotApplied => rpc_error.not_applied(),
            Outcome::Unknown => rpc_error.outcome_unknown(),
        };
        let rpc_error =
            if error.is_disk_full() { rpc_error.resource_exhausted() } else { rpc_error };
        self.with_leader(rpc_error, at, error.leader(), listener)
    }

    /// The error for a partition that cannot be read. A leader hint gives the leader's address on `listener`.
    pub fn unreadable(&self, error: &FetchError, at: &TopicPartition, listener: &str) -> Error {
        let rpc_error = Error::new(error.code(), error.to_string()).not_applied();
        let rpc_error = if error.is_damage() { rpc_error.data_loss() } else { rpc_error };
        self.with_leader(rpc_error, at, error.leader(), listener)
    }

    fn with_leader(
        &self,
        error: Error,
        at: &TopicPartition,
        leader: Option<Leader>,
        listener: &str,
    ) -> Error {
        let Some((node_id, leader_epoch)) = leader else { return error };
        let image = self.image();
        let endpoint = image
            .node(node_id)
            .and_then(|node| node.endpoint(listener))
            .map(|endpoint| format!("{}:{}", endpoint.host, endpoint.port));
        error.with_leader(LeaderHint { partition: at.clone(), node_id, leader_epoch, endpoint })
    }
}

impl NamesLeader for Unknown {
    fn leader(&self) -> Option<Leader> {
        match self {
            Self::Elsewhere { leader, epoch } => Some((*leader, *epoch)),
            _ => None,
        }
    }
}

impl NamesLeader for NotLeading {
    fn leader(&self) -> Option<Leader> {
        match self {
            Self::NotLeader { leader, epoch } => Some((*leader, *epoch)),
            _ => None,
        }
    }
}

impl NamesLeader for AppendError {
    fn leader(&self) -> Option<Leader> {
        match self {
            Self::Unknown(error) => error.leader(),
            Self::NotLeading(error) => error.leader(),
            _ => None,
        }
    }
}

impl NamesLeader for ProduceError {
    fn leader(&self) -> Option<Leader> {
        match self {
            Self::Refused(error) => error.leader(),
            Self::Unacknowledged(_) => None,
        }
    }
}

impl NamesLeader for FetchError {
    fn leader(&self) -> Option<Leader> {
        match self {
            Self::Unknown(error) => error.leader(),
            Self::NotLeading(error) => error.leader(),
            _ => None,
        }
    }
}
