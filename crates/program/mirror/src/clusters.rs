//! What a mirror needs of its two clusters. Every call makes one attempt, and ends within a limited time.
//!
//! A call about several items returns a result for each, in their order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use thalweg_env::Clock;
use thalweg_metadata_core::{
    AlterMirror, Mirror, MirrorChange, MirrorProgress, MirrorSource, Ownership,
};
use thalweg_mirror_core::configs::Configs;
use thalweg_mirror_core::follow::{Append, Fetched};
use thalweg_mirror_core::round::Offsets;
use thalweg_mirror_core::survey::{Pair, Registry, SourceView, Survey, TargetView};
use thalweg_mirror_core::{Bounds, Direction, Progress, Selection};
use thalweg_types::{ErrorCode, Offset, ProducerId, Timestamp, TopicId, TopicName, TopicPartition};

use crate::{Error, Plan, SourceWriter};

/// What both sides offer.
#[async_trait]
pub trait Cluster: Send + Sync {
    /// Fails for a partition whose leader is not in the epoch that its pair names.
    async fn bounds(&self, pairs: &[Pair]) -> Vec<Result<Bounds, Error>>;

    /// The leaders' log ends, which include what is not committed yet.
    async fn log_ends(&self, pairs: &[Pair]) -> Vec<Result<Offset, Error>>;

    /// Batches and markers from the one with `from` on, without waiting. The first is returned whatever its size.
    async fn read(&self, pair: &Pair, from: Offset, bytes_max: u32) -> Result<Bytes, Error>;

    async fn configs(&self, topics: &[TopicName]) -> Vec<Result<Configs, Error>>;

    async fn groups(&self) -> Result<Vec<Group>, Error>;

    /// A group that does not exist has none.
    async fn offsets(&self, group: &Group, must_be_stable: bool) -> Result<GroupOffsets, Error>;
}

/// The other cluster, as far as it is only read. [`SourceWriter`] has the rest.
#[async_trait]
pub trait Source: Cluster {
    async fn describe(&self) -> Result<SourceView, Error>;

    /// Whether a topic that is not listed is gone, and not merely hidden from this user.
    async fn is_deleted(&self, topic: &TopicName) -> Result<bool, Error>;

    /// Reads partitions of one leader, and waits briefly if they have nothing new.
    async fn fetch(&self, wanted: &[(Pair, Offset)], bytes_max: u32)
    -> Vec<Result<Fetched, Error>>;

    /// The idempotent producers of these partitions, as far as the source tells.
    async fn producers(&self, partitions: &[TopicPartition]) -> Vec<Producer>;

    /// Fails unless this user may commit the group's offsets.
    async fn check_commit(&self, group: &Group) -> Result<(), Error>;

    /// Fails unless this user may write records and markers to all these topics. It writes nothing.
    async fn check_way_back(&self, topics: &[TopicName]) -> Result<(), Error>;
}

/// The cluster that has the mirror topics.
#[async_trait]
pub trait Target: Cluster {
    async fn cluster_id(&self) -> Result<String, Error>;

    async fn describe(&self) -> Result<TargetView, Error>;

    async fn create(&self, topics: Vec<NewTopic>) -> Vec<Result<(), Error>>;

    async fn grow(&self, topic: &TopicName, partition_count: usize) -> Result<(), Error>;

    async fn configure(&self, topic: &TopicName, configs: Configs) -> Result<(), Error>;

    /// Makes all changes or none.
    async fn alter(&self, changes: &[AlterMirror], owners: &[Ownership]) -> Result<(), Error>;

    async fn commit(&self, group: &Group, offsets: Offsets) -> Result<Commit, Error>;

    /// Appends as any client does.
    async fn produce(&self, at: &TopicPartition, batch: Bytes) -> Result<(), Error>;

    /// Returns the topics that this copier may write back.
    async fn report(&self, report: Report) -> Result<BTreeSet<TopicId>, Error>;

    async fn append(&self, appends: &[(Pair, Append)]) -> Vec<Result<Bounds, Error>>;

    /// The committed records from these offsets on, and the offset up to which there are no others. Waits briefly if there is nothing.
    async fn fetch_committed(
        &self,
        wanted: &[(Pair, Offset)],
    ) -> Vec<Result<(Bytes, Offset), Error>>;
}

/// What lies outside topics and offsets.
#[async_trait]
pub trait Setup: Send + Sync {
    /// Whether the file names a registry.
    fn has_registry(&self) -> bool;

    /// Imports the source's schemas, if this cluster's registry follows. Unless `is_thorough`, it may look only for new ids. Returns
    /// what it had to leave out.
    async fn import_schemas(
        &self,
        registry: Registry,
        is_thorough: bool,
    ) -> Result<Vec<String>, Error>;

    /// Lets this cluster's registry give out ids. With `skips_ids` it leaves room for those that the source gave out last.
    async fn open_registry(&self, skips_ids: bool) -> Result<(), Error>;

    /// Copies ACLs, roles and quotas, if the file asks for that now. `is_first` holds until they were copied once. Returns `None` if it has
    /// copied nothing, and else what the next call must get as `known`.
    async fn copy_rights(
        &self,
        is_first: bool,
        known: BTreeSet<u64>,
    ) -> Result<Option<BTreeSet<u64>>, Error>;

    async fn copy_group_configs(&self, left_out: &BTreeSet<String>) -> Result<(), Error>;

    /// Says who may still write to these topics at the source. If the ACLs are about to change sides, `compares` adds how the two sides differ.
    async fn review_rights(&self, topics: &[TopicName], compares: bool) -> Vec<String>;

    /// Tries all that the calls above would read.
    async fn check(&self, plan: &mut Plan);
}

/// The two sides of one mirror. Cheap to clone.
#[derive(Clone)]
pub struct Clusters {
    pub source: Arc<dyn Source>,
    pub writer: SourceWriter,
    /// Of a source that is a Thalweg, if the file has its address. It is only asked about its mirror topics.
    pub source_gateway: Option<Arc<dyn Target>>,
    pub target: Arc<dyn Target>,
    pub setup: Arc<dyn Setup>,
    pub selection: Arc<Selection>,
    pub clock: Arc<dyn Clock>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Group {
    pub id: String,
    /// A share group, whose offsets are its start offsets.
    pub is_queue: bool,
    pub has_members: bool,
}

#[derive(Debug, Clone)]
pub struct Producer {
    pub at: TopicPartition,
    pub id: ProducerId,
    pub transactional_id: Option<String>,
    pub last_write: Option<Timestamp>,
    pub has_open_transaction: bool,
}

#[derive(Debug, Clone, Default)]
pub struct GroupOffsets {
    pub offsets: Offsets,
    /// Those that an open transaction is about to change. They are reported only on request.
    pub unstable: Vec<TopicPartition>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Commit {
    Done,
    /// The group runs in that cluster, so its offsets are its own.
    HasMembers,
}

#[derive(Debug, Clone)]
pub struct NewTopic {
    pub name: TopicName,
    pub partition_count: usize,
    pub configs: Configs,
    pub source: MirrorSource,
    pub replaces: Option<TopicId>,
}

#[derive(Debug, Clone)]
pub struct Report {
    pub copier: u64,
    pub topics: Vec<TopicReport>,
    pub problems: Vec<String>,
    /// It asks for the leases of a rescue, not for those of the way back.
    pub is_rescue: bool,
}

#[derive(Debug, Clone, Copy)]
pub struct TopicReport {
    pub times: MirrorProgress,
    pub progress: Option<Progress>,
    pub is_writing_back: bool,
    /// `None` if nobody has looked yet.
    pub late_partition_count: Option<u32>,
}

impl Commit {
    /// Tells a coordinator's refusal of an outsider from a failure.
    pub fn of(result: Result<(), Error>) -> Result<Self, Error> {
        use ErrorCode::{
            IllegalGeneration, NonEmptyGroup, RebalanceInProgress, StaleMemberEpoch,
            UnknownMemberId,
        };
        match result {
            Ok(()) => Ok(Self::Done),
            Err(Error {
                code:
                    Some(
                        IllegalGeneration | NonEmptyGroup | RebalanceInProgress | StaleMemberEpoch
                        | UnknownMemberId,
                    ),
                ..
            }) => Ok(Self::HasMembers),
            Err(error) => Err(error),
        }
    }
}

impl Clusters {
    pub async fn survey(&self) -> Result<Survey, Error> {
        let began = self.clock.moment();
        let (there, here) = tokio::join!(self.source.describe(), self.target.describe());
        let (here, there) = (here?, there?);
        // Every topic would look like a name in use, and an operator might delete the only copy.
        if there.cluster_id == self.target.cluster_id().await? {
            return Err(Error::refusal(
                "the source is this cluster itself; check source.bootstrap, and --bootstrap or --profile",
            ));
        }
        let mut survey = Survey::new(&self.selection, there, here, began);
        if survey.topics.values().any(|topic| topic.is(|it| it.writes_back)) {
            let marks = self.marks_of_return().await?;
            survey
                .pause_ways_back(&marks.into_keys().map(|at| at.topic).collect(), self.clock.now());
        }
        Ok(survey)
    }

    /// The source's own mirror topics that have or had this cluster as their source.
    pub(crate) async fn reverse_mirrors(&self) -> Result<BTreeMap<TopicName, Mirror>, Error> {
        let Some(gateway) = &self.source_gateway else { return Ok(BTreeMap::new()) };
        let topics = match gateway.describe().await {
            Err(error) if error.code == Some(ErrorCode::ClusterAuthorizationFailed) => {
                BTreeMap::new()
            }
            described => described.map_err(|error| error.of("source.grpc"))?.topics,
        };
        let own = self.target.cluster_id().await?;
        let mirrors = topics.into_iter().filter_map(|(name, it)| Some((name, it.mirror?)));
        Ok(mirrors.filter(|(_, it)| it.source.cluster_id == own).collect())
    }

    /// The side that records come from, and the one that they go to.
    pub(crate) fn sides(&self, direction: Direction) -> (&dyn Cluster, &dyn Cluster) {
        let (source, target): (&dyn Cluster, &dyn Cluster) = (&*self.source, &*self.target);
        match direction {
            Direction::Forward => (source, target),
            Direction::Back => (target, source),
        }
    }

    /// Opens this cluster's registry if no topic needs the source's any more.
    pub(crate) async fn release_registry(&self) -> Result<(), Error> {
        let survey = self.survey().await?;
        if matches!(survey.registry(), Registry::Open | Registry::HandedOver)
            && survey.topics.values().any(|it| it.mirror().is_some())
        {
            self.setup.open_registry(survey.mirrors.values().any(|it| it.is_forced)).await?;
        }
        Ok(())
    }

    /// Halts the partition if `error` says that it must (N4). Returns whether it has.
    pub(crate) async fn halt_for(&self, pair: &Pair, error: &Error) -> Result<bool, Error> {
        let Some(cause) = error.halt else { return Ok(false) };
        let reason = format!("{}: {error}", pair.at);
        tracing::error!(%cause, reason, "partition halted");
        let change = MirrorChange::Halt { partitions: vec![pair.at.partition], cause, reason };
        self.target
            .alter(&[AlterMirror { topic_id: pair.topic_id, epoch: pair.epoch, change }], &[])
            .await?;
        Ok(true)
    }
}
