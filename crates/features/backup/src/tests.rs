//! Clusters in memory that share a bucket. The controller's own code decides their changes, and the remote logs are real.

mod backups;
mod broker;
mod gc;
mod losses;
mod operator;
mod restores;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::TryStreamExt as _;
use parking_lot::Mutex;
use thalweg_bucket::{Bucket, Faults};
use thalweg_env::{Clock as _, Random as _, SeededRandom, SimClock};
use thalweg_metadata_core::access::{CredentialPolicy, SaltSecret};
use thalweg_metadata_core::{
    BackupChange, CreateTopic, Defaults, FEATURES, HAS_BUCKET, Image, Policy, Record, Registration,
    Restore, SupportedFeatures, samples,
};
use thalweg_metadata_feed::{Feed, Publisher};
use thalweg_proto::admin::v1 as proto;
use thalweg_proto::admin::v1::restore_cluster_request::Choice;
use thalweg_proto::internal::broker::v1::{MendArchivesRequest, ProbeBucketRequest};
use thalweg_rpc::Error as RpcError;
use thalweg_share_core::Changes;
use thalweg_tiered_storage::{Names, Sizes, TieredStorage};
use thalweg_types::{
    BackupName, ClusterId, DirId, ErrorCode, IncarnationId, LeaderEpoch, NodeId, Offset,
    PartitionIndex, RemoteLog, Timestamp, TopicId, TopicIdPartition, TopicPartition, Uuid,
};

use crate::{Backups, Cluster, Error, Group, GroupOffset, Parts, Schemas};
use broker::{Log, Rebuilt};

const DAY_MS: u32 = 86_400_000;
const PATIENCE: Duration = Duration::from_secs(300);

/// A bucket, and the time.
struct World {
    bucket: Bucket,
    faults: Faults,
    clock: Arc<SimClock>,
    sizes: Sizes,
    /// Each process has other random numbers.
    process_count: AtomicU64,
}

/// A cluster with one broker, whose topics have one partition.
struct Site {
    id: ClusterId,
    backups: Arc<Backups>,
    nodes: Arc<Nodes>,
}

/// What a cluster's disks hold.
#[derive(Clone)]
struct Disks {
    image: Arc<Image>,
    logs: BTreeMap<TopicId, Log>,
    rebuilt: Vec<Rebuilt>,
}

struct Nodes {
    publisher: Publisher,
    state: Mutex<State>,
    backups: Weak<Backups>,
    names: tokio::sync::Mutex<BTreeMap<(TopicId, LeaderEpoch), Names>>,
}

#[derive(Default)]
struct State {
    offsets: BTreeMap<(Group, TopicPartition), i64>,
    high_watermarks: BTreeMap<String, i64>,
    logs: BTreeMap<TopicId, Log>,
    /// The lists that were rebuilt for these logs, also before a restore.
    rebuilt: Vec<Rebuilt>,
    schemas: Schemas,
    /// The calls that fail, by name.
    down: BTreeSet<&'static str>,
    /// After this many more changes, their responses are lost.
    answers_left: Option<usize>,
    /// Happens once, after the next read of offsets or of a high watermark.
    meanwhile: Option<fn(&mut State)>,
}

fn uuid(number: u128) -> Uuid {
    Uuid::from_bytes((number + (1 << 100)).to_be_bytes())
}

fn partition(topic: &str) -> TopicPartition {
    TopicPartition { topic: topic.parse().unwrap(), partition: PartitionIndex(0) }
}

fn group(id: &str) -> Group {
    Group { id: id.to_owned(), is_share_group: id.starts_with("queue") }
}

fn policy() -> Policy {
    let credentials = CredentialPolicy { new_salt_secret: SaltSecret([1; 32]), first_user: None };
    Policy { credentials: Some(credentials), ..Policy::default() }
}

impl World {
    fn new() -> Self {
        let (bucket, faults) = Bucket::in_memory();
        let clock = Arc::new(SimClock::new(Timestamp(1_000_000)));
        Self { bucket, faults, clock, sizes: Sizes::default(), process_count: 0.into() }
    }

    fn site(&self, number: u128) -> Site {
        let (id, node_id, dir_id) = (ClusterId(uuid(number)), NodeId(1), DirId(uuid(0)));
        let levels = FEATURES
            .iter()
            .map(|it| Record::FeatureSet { name: it.name.into(), level: it.level_max });
        let broker = Record::NodeRegistered(Registration {
            node_id,
            dir_id,
            incarnation: IncarnationId(uuid(0)),
            broker_epoch: None,
            features: SupportedFeatures::known().with_next_level(HAS_BUCKET),
            ..samples::registration(1)
        });
        let created = Record::ClusterCreated { cluster_id: id, defaults: Defaults::Replicated };
        let first = [created, Record::NodeIdAllocated { dir_id, node_id }, broker];
        let image =
            Arc::new(Image::default().with(&Vec::from_iter(first.into_iter().chain(levels))));
        self.start(Disks { image, logs: BTreeMap::new(), rebuilt: Vec::new() }, &self.bucket)
    }

    /// Its partitions get new leader epochs, as at any start.
    fn start(&self, Disks { image, logs, rebuilt }: Disks, bucket: &Bucket) -> Site {
        let (feed, publisher) = Feed::manual(Image::clone(&image));
        let random = SeededRandom::new(self.process_count.fetch_add(1, Ordering::Relaxed));
        let mut made = None;
        let backups = Arc::new_cyclic(|backups| {
            let state = Mutex::new(State { logs, rebuilt, ..State::default() });
            let nodes =
                Nodes { publisher, state, backups: backups.clone(), names: Default::default() };
            Backups::new(Parts {
                node_id: NodeId(1),
                feed,
                settings: Default::default(),
                tiered_storage: TieredStorage::with_sizes(bucket.clone(), 64 << 20, self.sizes),
                cluster: Box::new(Arc::clone(made.insert(Arc::new(nodes)))),
                clock: Arc::clone(&self.clock) as _,
                random: Arc::new(random),
            })
        });
        let site = Site { id: image.cluster_id().unwrap(), backups, nodes: made.unwrap() };
        for topic in image.topics() {
            let (partition, mut state) =
                (PartitionIndex(0), topic.partitions[&PartitionIndex(0)].clone());
            state.leader_epoch.0 += 1;
            site.nodes.apply(vec![Record::PartitionChanged {
                topic_id: topic.id,
                partition,
                state,
            }]);
        }
        site
    }

    /// Cluster 1, whose topic `orders` has ten remote records.
    async fn source(&self) -> Site {
        let site = self.site(1);
        site.create("orders", true);
        site.upload("orders", 10).await;
        site
    }

    /// The paths of the objects that have `part` in them.
    async fn objects(&self, part: &str) -> Vec<String> {
        let all: BTreeSet<_> =
            self.bucket.list("").map_ok(|it| it.name).try_collect().await.unwrap();
        all.into_iter().filter(|name| name.contains(part)).collect()
    }
}

impl Site {
    fn state(&self) -> parking_lot::MutexGuard<'_, State> {
        self.nodes.state.lock()
    }

    fn image(&self) -> Arc<Image> {
        self.nodes.publisher.image()
    }

    fn disks(&self) -> Disks {
        let state = self.state();
        Disks { image: self.image(), logs: state.logs.clone(), rebuilt: state.rebuilt.clone() }
    }

    fn create(&self, name: &str, is_tiered: bool) {
        let topic = CreateTopic {
            name: name.to_owned(),
            partition_count: 1,
            replication_factor: 1,
            assignments: BTreeMap::new(),
            configs: vec![("remote.storage.enable".into(), Some(is_tiered.to_string()))],
            new_topic_id: TopicId(uuid(self.backups.parts.random.next_u64().into())),
        };
        let mut decision = self.image().decide_create_topics(&[topic], false, 7, &policy());
        decision.response.remove(0).unwrap();
        self.nodes.apply(decision.records);
    }

    fn partition_id(&self, topic: &str) -> TopicIdPartition {
        let topic_id = self.image().topic(topic).unwrap().id;
        TopicIdPartition { topic_id, partition: PartitionIndex(0) }
    }

    async fn back_up(&self) -> proto::CreateBackupResponse {
        self.backups.take(PATIENCE).await.unwrap()
    }

    /// The numbers of the backups in the bucket.
    async fn backup_objects(&self) -> Vec<u64> {
        let listed = self.backups.list_backups(Default::default()).await.unwrap();
        listed.backups.iter().map(|it| it.number).collect()
    }

    async fn restore(&self, source: &Site) -> Result<proto::RestoreClusterResponse, Error> {
        self.restore_with(source.id, None, false).await
    }

    async fn restore_with(
        &self,
        source: ClusterId,
        choice: Option<Choice>,
        accept_data_loss: bool,
    ) -> Result<proto::RestoreClusterResponse, Error> {
        let cluster_id = source.to_string();
        let request =
            proto::RestoreClusterRequest { cluster_id, choice, execute: true, accept_data_loss };
        self.backups.restore_cluster(request).await
    }

    async fn release(&self, holder: ClusterId, accept_data_loss: bool) -> Result<(), Error> {
        let request =
            proto::ReleaseHoldRequest { cluster_id: holder.to_string(), accept_data_loss };
        self.backups.release_hold(request).await.map(drop)
    }

    async fn remove(
        &self,
        cluster: ClusterId,
        accept_data_loss: bool,
    ) -> Result<proto::RemoveFolderResponse, Error> {
        let request =
            proto::RemoveFolderRequest { cluster_id: cluster.to_string(), accept_data_loss };
        self.backups.remove_folder(request).await
    }

    async fn verify(&self, accept_data_loss: bool) -> Result<proto::VerifyBackupsResponse, Error> {
        let request = proto::VerifyBackupsRequest { accept_data_loss, ..Default::default() };
        self.backups.verify_backups(request).await
    }

    /// The listed backups of any cluster.
    async fn listed(&self, cluster: ClusterId) -> Vec<proto::Backup> {
        let request =
            proto::ListBackupsRequest { cluster_id: cluster.to_string(), all_clusters: false };
        self.backups.list_backups(request).await.unwrap().backups
    }

    async fn status(&self) -> proto::BackupStatus {
        self.backups.describe_bucket().await.backups.unwrap()
    }
}

impl Nodes {
    fn apply(&self, records: Vec<Record>) {
        let mut position = self.publisher.image().position();
        position.index.0 += 1;
        self.publisher.apply(position, records);
    }

    fn reach(&self, call: &'static str) -> Result<parking_lot::MutexGuard<'_, State>, RpcError> {
        let state = self.state.lock();
        if state.down.contains(call) {
            Err(RpcError::new(ErrorCode::CoordinatorNotAvailable, "it is down"))
        } else {
            Ok(state)
        }
    }

    fn read<T>(&self, call: &'static str, read: impl Fn(&State) -> T) -> Result<T, RpcError> {
        let mut state = self.reach(call)?;
        let value = read(&state);
        state.meanwhile.take().inspect(|happen| happen(&mut state));
        Ok(value)
    }

    fn answer(&self) -> Result<(), RpcError> {
        match &mut self.state.lock().answers_left {
            Some(0) => return Err(RpcError::new(ErrorCode::UnknownServerError, "no answer")),
            Some(left) => *left -= 1,
            None => {}
        }
        Ok(())
    }
}

fn refused(error: thalweg_metadata_core::Error) -> RpcError {
    RpcError::new(ErrorCode::PolicyViolation, error.to_string())
}

#[async_trait]
impl Cluster for Arc<Nodes> {
    async fn change(&self, change: BackupChange) -> Result<Arc<Image>, RpcError> {
        let decision = self.publisher.image().decide_change_backups(&change).map_err(refused)?;
        self.apply(decision.records);
        self.answer().map(|()| self.publisher.image())
    }

    async fn restore(
        &self,
        source: ClusterId,
        backup: BackupName,
        records: &[Record],
    ) -> Result<(), RpcError> {
        let request = Restore { source, backup, records: records.to_vec() };
        let decision = self.publisher.image().decide_restore(&request, 7, &policy());
        self.apply(decision.map_err(refused)?.records);
        self.answer()
    }

    async fn groups(&self) -> Result<Vec<Group>, RpcError> {
        let state = self.reach("groups")?;
        Ok(Vec::from_iter(BTreeSet::from_iter(state.offsets.keys().map(|it| it.0.clone()))))
    }

    async fn offsets(&self, group: &Group) -> Result<Vec<GroupOffset<TopicPartition>>, RpcError> {
        self.read("offsets", |state| {
            let its = state.offsets.iter().filter(|((of, _), _)| of == group);
            its.map(|((_, at), offset)| GroupOffset {
                at: at.clone(),
                offset: Offset(*offset),
                metadata: "note".to_owned(),
                share_partition: group
                    .is_share_group
                    .then(|| Changes { frontier: Offset(*offset), blocks: Vec::new() }),
            })
            .collect()
        })
    }

    async fn commit(
        &self,
        group: &Group,
        offsets: &[GroupOffset<TopicPartition>],
    ) -> Result<(), RpcError> {
        assert!(offsets.iter().all(|it| it.metadata == "note"));
        let offsets = offsets.iter().map(|it| ((group.clone(), it.at.clone()), it.offset.0));
        self.reach("commit")?.offsets.extend(offsets);
        self.answer()
    }

    async fn high_watermark(&self, at: &TopicPartition) -> Result<Offset, RpcError> {
        let of = |state: &State| state.high_watermarks.get(at.topic.as_str()).copied();
        let topic_id = self.publisher.image().topic(at.topic.as_str()).unwrap().id;
        let uploaded =
            self.remote_log(TopicIdPartition { topic_id, partition: at.partition }).next_offset();
        Ok(self.read("high_watermark", of)?.map_or(uploaded, Offset))
    }

    async fn last_stable_offset(&self, at: &TopicPartition) -> Result<Offset, RpcError> {
        self.high_watermark(at).await
    }

    async fn schemas(&self) -> Result<(Schemas, Offset), RpcError> {
        let schemas = self.reach("schemas")?.schemas.clone();
        Ok((schemas.clone(), Offset(schemas.len() as i64)))
    }

    async fn append_schemas(
        &self,
        records: &[(Bytes, Bytes)],
        end: Offset,
    ) -> Result<(), RpcError> {
        assert_eq!(self.state.lock().schemas.len() as i64, end.0);
        self.state.lock().schemas.extend(records.to_vec());
        self.answer()
    }

    /// Every other broker has a bucket of its own.
    async fn probe_bucket(&self, _: NodeId, _: ProbeBucketRequest) -> Result<String, RpcError> {
        Ok("does not share its bucket with broker 1".to_owned())
    }

    async fn repair(&self, _: NodeId, accept_data_loss: bool) -> Result<Vec<String>, RpcError> {
        let (backups, request) =
            (self.backups.upgrade().unwrap(), MendArchivesRequest { accept_data_loss });
        Ok(backups.repair_replicas(&**self, request).await?.problems)
    }
}
