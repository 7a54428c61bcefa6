//! The broker's part in backups: it starts the backup task, and answers the calls about the bucket that gateways pass on.

use std::sync::Arc;

use thalweg_backup::{Backups, Parts, Replica, Replicas, Routed};
use thalweg_env::OsRandom;
use thalweg_panics::essential;
use thalweg_proto::admin::v1::DescribeBucketResponse;
use thalweg_routes::{BrokerPort, CoordinatorPort};
use thalweg_rpc::Error;
use thalweg_tiered_storage::BrokenObject;
use thalweg_types::{ErrorCode, TopicIdPartition};

use crate::broker::Broker;
use crate::partition::LeaderJob;
use crate::tiering::{local, usable_bytes};

impl Broker {
    pub(crate) fn connect_backups(
        &self,
        coordinators: Arc<dyn CoordinatorPort>,
        brokers: Arc<dyn BrokerPort>,
    ) {
        let Some(tiered_storage) = self.options.tiered_storage.clone() else { return };
        self.backup_task.0.get_or_init(|| {
            let (feed, controller) = (self.feed.clone(), self.controller.clone());
            let clock = Arc::clone(&self.clock);
            let backups = Arc::new(Backups::new(Parts {
                node_id: self.node_id,
                feed: self.feed.clone(),
                settings: self.options.static_configs.clone(),
                tiered_storage,
                cluster: Box::new(Routed { feed, controller, brokers, coordinators, clock }),
                clock: Arc::clone(&self.clock),
                random: Arc::new(OsRandom),
            }));
            self.metrics.backups.observe(&backups);
            self.session.hub.backups.send_replace(Arc::downgrade(&backups));
            let kept = Arc::clone(&backups);
            (
                backups,
                tokio::spawn(essential("the backup task", async move { kept.run().await }))
                    .abort_handle(),
            )
        });
    }

    /// Keys that can read may still be unable to write, which only the uploads show.
    pub(crate) async fn describe_bucket(&self) -> Result<DescribeBucketResponse, Error> {
        let mut described = self.backups()?.describe_bucket().await;
        let usable_bytes = usable_bytes(self.log_dir.path().to_owned()).await;
        let stalls = self.metrics.tiered_storage.stalls();
        let stalled = stalls.and_then(|it| it.describe(self.clock.now(), usable_bytes));
        if let Some((broker, stalled)) = described.brokers.first_mut().zip(stalled) {
            let joint = if broker.problem.is_empty() { "" } else { "; it " };
            broker.problem = format!("{}{joint}{stalled}", broker.problem);
        }
        Ok(described)
    }

    pub(crate) fn backups(&self) -> Result<&Backups, Error> {
        let (code, why) = match (self.backup_task.0.get(), &self.options.tiered_storage) {
            (Some((backups, _)), _) => return Ok(backups),
            (None, Some(_)) => (ErrorCode::BrokerNotAvailable, "is still starting"),
            (None, None) => (ErrorCode::PolicyViolation, "has no bucket: set bucket.url"),
        };
        Err(Error::new(code, format!("broker {} {why}", self.node_id)).not_applied())
    }
}

#[async_trait::async_trait]
impl Replicas for Broker {
    fn replica(&self, id: TopicIdPartition) -> Option<Replica> {
        let partition = self.hosted.get(id)?;
        let (remote_log, local) = partition.remote_log().zip(local(&partition))?;
        Some(Replica { remote_log, local, is_leader: partition.is_leader() })
    }

    async fn repair_manifest(
        &self,
        id: TopicIdPartition,
        broken: Vec<BrokenObject>,
        accepts_loss: bool,
    ) -> Result<(), String> {
        let partition = self.hosted.get(id).ok_or("its replica has moved")?;
        partition.request_leader_job(LeaderJob::ManifestRepair { broken, accepts_loss }).await
    }
}
