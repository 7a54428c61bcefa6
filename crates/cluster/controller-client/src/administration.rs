//! Operators' calls to the controller, for gRPC and the Kafka protocol: partition reassignments, elections, nodes and the quorum.

use thalweg_metadata_core::{FeatureUpdate, PartitionReference, Reassign};
use thalweg_proto::admin::v1 as admin;
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{BrokerEpoch, Caller, LogIndex, NodeId, Outcome};
use tonic::{Response, Status};

use crate::{Answer, ControllerClient, outcome};

impl ControllerClient {
    /// Starts, replaces or cancels partition reassignments.
    pub async fn reassign(&self, moves: Vec<Reassign>) -> Result<Answer<()>, Error> {
        let request = self.timed(reassign_request(moves));
        Ok(reassigned(self.client.clone().reassign(request).await?.into_inner()))
    }

    /// Answers as [`Self::reassign`] would, and also refuses moves that would overfill a disk. Changes nothing.
    pub async fn check_moves(&self, moves: Vec<Reassign>) -> Result<Answer<()>, Error> {
        let request = self.timed(reassign_request(moves));
        Ok(reassigned(self.client.clone().check_moves(request).await?.into_inner()))
    }

    /// The brokers' loads, the moves in progress, and what keeps replicas from moving.
    pub async fn describe_balance(
        &self,
        request: admin::DescribeBalanceRequest,
    ) -> Result<admin::DescribeBalanceResponse, Error> {
        Ok(self.client.clone().describe_balance(self.timed(request)).await?.into_inner())
    }

    /// Requests or cancels a rebalance. Returns the metadata log index at which that is stored.
    pub async fn rebalance(
        &self,
        caller: &Caller,
        request: admin::RebalanceRequest,
    ) -> Result<LogIndex, Error> {
        let detail = if request.cancel { "cancelled" } else { "requested" };
        let (mut client, request) = (self.client.clone(), self.timed(request));
        let call = async move { client.rebalance(request).await };
        Ok(LogIndex(self.observed(caller, "rebalance", detail.to_owned(), call).await?.index))
    }

    /// Has the controller empty brokers. Returns the metadata log index at which the request is stored.
    pub async fn decommission(
        &self,
        caller: &Caller,
        request: admin::DecommissionRequest,
    ) -> Result<LogIndex, Error> {
        let brokers: Vec<_> = request.node_ids.iter().map(|id| format!("broker {id}")).collect();
        let goal = if request.remove { "empty and remove" } else { "empty" };
        let detail = format!("{goal} {}", brokers.join(", "));
        let (mut client, request) = (self.client.clone(), self.timed(request));
        let call = async move { client.decommission(request).await };
        Ok(LogIndex(self.observed(caller, "decommission", detail, call).await?.index))
    }

    /// Makes a call, and tells the observer unless it surely changed nothing.
    async fn observed<T: Send + 'static>(
        &self,
        caller: &Caller,
        action: &'static str,
        detail: String,
        call: impl Future<Output = Result<Response<T>, Status>> + Send + 'static,
    ) -> Result<T, Error> {
        let (observer, caller) = (self.observer.clone(), caller.clone());
        crate::observer::to_the_end(async move {
            let result = call.await.map(Response::into_inner).map_err(Error::from);
            let doubt = match &result {
                Ok(_) => "",
                Err(error) if error.outcome == Outcome::Unknown => "outcome unknown: ",
                Err(_) => return result,
            };
            observer.inspect(|it| it.administered(&caller, action, &format!("{doubt}{detail}")));
            result
        })
        .await
    }

    /// The moves that would empty the `leaving` brokers, or balance the cluster if there are none. Changes nothing.
    pub async fn plan_moves(
        &self,
        leaving: impl IntoIterator<Item = NodeId>,
        moves_max: u32,
    ) -> Result<proto::PlanMovesResponse, Error> {
        let leaving = leaving.into_iter().map(|id| id.0).collect();
        let request = proto::PlanMovesRequest { leaving, moves_max };
        Ok(self.client.clone().plan_moves(self.timed(request)).await?.into_inner())
    }

    /// Gives leadership to the preferred leaders of these partitions.
    pub async fn elect_preferred_leaders(
        &self,
        partitions: &[PartitionReference],
    ) -> Result<Answer<()>, Error> {
        let answer = self.call_preferred_election(Some(partitions)).await?;
        let items = answer.partitions.into_iter().map(|elected| outcome(elected.error));
        Ok(Answer { index: LogIndex(answer.index), items: items.collect() })
    }

    /// Like [`Self::elect_preferred_leaders`], and the answer names its partitions. `None` means all partitions.
    pub async fn call_preferred_election(
        &self,
        partitions: Option<&[PartitionReference]>,
    ) -> Result<proto::ElectPreferredLeadersResponse, Error> {
        let request = proto::ElectPreferredLeadersRequest {
            partitions: partitions.into_iter().flatten().map(partition_name).collect(),
            all: partitions.is_none(),
        };
        Ok(self.client.clone().elect_preferred_leaders(self.timed(request)).await?.into_inner())
    }

    /// Elects the replica with the most complete log in each of these partitions. Each partition may be named once.
    pub async fn elect_unclean_leaders(
        &self,
        caller: &Caller,
        partitions: &[PartitionReference],
    ) -> Result<Answer<()>, Error> {
        let answer = self.call_unclean_election(caller, partitions, false).await?;
        let items = answer.partitions.into_iter().map(|election| outcome(election.error));
        Ok(Answer { index: LogIndex(answer.index), items: items.collect() })
    }

    /// Like [`Self::elect_unclean_leaders`], with everything that the controller reports.
    pub async fn call_unclean_election(
        &self,
        caller: &Caller,
        partitions: &[PartitionReference],
        validate_only: bool,
    ) -> Result<proto::ElectUncleanLeadersResponse, Error> {
        let partitions = partitions.iter().map(partition_name).collect();
        let request = self.timed(proto::ElectUncleanLeadersRequest { partitions, validate_only });
        let observer = self.observer.clone().filter(|_| !validate_only);
        let (mut client, caller) = (self.client.clone(), caller.clone());
        crate::observer::to_the_end(async move {
            let answer = client.elect_unclean_leaders(request).await?.into_inner();
            if let Some(observer) = observer {
                let held = answer.partitions.iter().filter(|election| election.error.is_none());
                held.for_each(|election| observer.elected_unclean(&caller, election));
            }
            Ok(answer)
        })
        .await
    }

    /// Plans or executes a recovery for an operator (C7).
    pub async fn call_recovery(
        &self,
        caller: &Caller,
        request: admin::RecoverRequest,
    ) -> Result<proto::RecoverResponse, Error> {
        let observer = self.observer.clone().filter(|_| request.execute);
        let request = self.timed(request);
        let (mut client, caller) = (self.client.clone(), caller.clone());
        crate::observer::to_the_end(async move {
            let answer = client.recover(request).await?.into_inner();
            if let Some((observer, recovery)) = observer.zip(answer.recovery.as_ref()) {
                observer.recovered(&caller, recovery);
            }
            Ok(answer)
        })
        .await
    }

    /// Executes a recovery that waits for every broker and moves no record aside.
    pub async fn recover_now(&self) -> Result<(), Error> {
        let request = admin::RecoverRequest { execute: true, ..Default::default() };
        self.client.clone().recover(self.timed(request)).await?;
        Ok(())
    }

    /// Raises or lowers feature versions, all or none. Returns the metadata log index from which they apply.
    pub async fn update_features(
        &self,
        updates: Vec<FeatureUpdate>,
        validate_only: bool,
    ) -> Result<LogIndex, Error> {
        let update = |update: FeatureUpdate| proto::FeatureUpdate {
            name: update.name,
            level: update.level.into(),
            downgrade: update.may_lower,
        };
        self.call_feature_update(updates.into_iter().map(update).collect(), validate_only).await
    }

    /// Like [`Self::update_features`], for versions that may be out of range: the controller refuses those.
    pub async fn call_feature_update(
        &self,
        updates: Vec<proto::FeatureUpdate>,
        validate_only: bool,
    ) -> Result<LogIndex, Error> {
        let request = proto::UpdateFeaturesRequest { updates, validate_only };
        let answer = self.client.clone().update_features(self.timed(request)).await?.into_inner();
        Ok(LogIndex(answer.index))
    }

    /// Asks a broker to stop; returns the epoch of the session that was asked.
    pub async fn request_shutdown(
        &self,
        caller: &Caller,
        node_id: NodeId,
    ) -> Result<BrokerEpoch, Error> {
        let request = self.timed(proto::RequestShutdownRequest { node_id: node_id.0 });
        let mut client = self.client.clone();
        let call = async move { client.request_shutdown(request).await };
        let answer = self.observed(caller, "shutdown-broker", format!("broker {node_id}"), call);
        Ok(BrokerEpoch(answer.await?.broker_epoch))
    }

    /// Unregisters a node that is gone. A broker stays known as departed, unless its disk is gone too.
    pub async fn unregister_node(
        &self,
        caller: &Caller,
        node_id: NodeId,
        disk_gone: bool,
    ) -> Result<LogIndex, Error> {
        let request = self.timed(proto::UnregisterNodeRequest { node_id: node_id.0, disk_gone });
        let detail =
            format!("broker {node_id}{}", if disk_gone { "; its disk is gone" } else { "" });
        let mut client = self.client.clone();
        let call = async move { client.unregister_node(request).await };
        Ok(LogIndex(self.observed(caller, "unregister-broker", detail, call).await?.index))
    }

    /// The quorum, as its active voter sees it.
    pub async fn describe_quorum(&self) -> Result<proto::DescribeQuorumResponse, Error> {
        let request = proto::DescribeQuorumRequest {};
        Ok(self.client.clone().describe_quorum(self.timed(request)).await?.into_inner())
    }

    /// Returns once the controller at `endpoint` has caught up and votes.
    pub async fn add_voter(&self, node_id: u64, endpoint: String) -> Result<(), Error> {
        let request = proto::AddVoterRequest { node_id, endpoint };
        self.client.clone().add_voter(self.timed(request)).await?;
        Ok(())
    }

    pub async fn remove_voter(&self, node_id: u64) -> Result<(), Error> {
        let request = proto::RemoveVoterRequest { node_id };
        self.client.clone().remove_voter(self.timed(request)).await?;
        Ok(())
    }
}

fn partition_name(partition: &PartitionReference) -> proto::PartitionName {
    proto::PartitionName { topic: partition.topic.clone(), partition: partition.partition.0 }
}

fn reassign_request(moves: Vec<Reassign>) -> proto::ReassignRequest {
    let step = |step: Reassign| proto::Move {
        topic: step.topic,
        partition: step.partition.0,
        target: step
            .target
            .map(|target| proto::NodeList { node_ids: target.iter().map(|id| id.0).collect() }),
    };
    proto::ReassignRequest { moves: moves.into_iter().map(step).collect() }
}

fn reassigned(answer: proto::ReassignResponse) -> Answer<()> {
    let items = answer.partitions.into_iter().map(|partition| outcome(partition.error));
    Answer { index: LogIndex(answer.index), items: items.collect() }
}
