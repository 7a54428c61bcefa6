//! O12: the broker that finds a broken object marks it, and then asks the partition's brokers in turn to upload it again.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use async_trait::async_trait;
use thalweg_proto::internal::broker::v1::{MendArchivesRequest, MendArchivesResponse};
use thalweg_tiered_storage::{BrokenObject, Local, TieredStorageError};
use thalweg_tiered_storage_core::format::Address;
use thalweg_tiered_storage_core::layout::Kind;
use thalweg_types::{LeaderEpoch, Offset, RemoteLog, TopicIdPartition};
use tokio::time::{Instant, sleep};

use crate::{Backups, Error, NAMED_MAX, shortened};

/// A broker that missed the call to repair learns of a mark within this time, and before it first drops anything.
const MARKS_AGE_MAX: Duration = Duration::from_secs(300);
/// While marks keep a replica from dropping records, it checks this often whether they are gone.
const MARKS_AGE_MAX_WHILE_HELD: Duration = Duration::from_secs(2);
/// The pause between two examinations, and between two rounds of repair for an object that is already marked.
const EXAMINE_PAUSE: Duration = Duration::from_secs(1);
const ROUND_PAUSE: Duration = Duration::from_secs(10);
const REPAIRED_KEPT_MS: i64 = 86_400_000;

/// The replicas on this broker.
#[async_trait]
pub trait Replicas: Send + Sync {
    /// `None` if this broker has no replica, or if its log may have diverged from the remote log.
    fn replica(&self, id: TopicIdPartition) -> Option<Replica>;

    /// Asks the leader to write and commit a new manifest without these objects.
    async fn repair_manifest(
        &self,
        id: TopicIdPartition,
        broken: Vec<BrokenObject>,
        accepts_loss: bool,
    ) -> Result<(), String>;
}

pub struct Replica {
    pub remote_log: RemoteLog,
    pub local: Local,
    pub is_leader: bool,
}

impl Backups {
    /// O4: whether a replica may drop these offsets.
    pub async fn confirm(
        &self,
        id: TopicIdPartition,
        remote_log: &RemoteLog,
        offsets: Range<Offset>,
    ) -> Result<(), Error> {
        let mut marks = self.own_marks(MARKS_AGE_MAX).await?;
        if marks.objects.iter().any(|it| it.id == id) {
            marks = self.own_marks(MARKS_AGE_MAX_WHILE_HELD).await?;
        }
        Ok(self.parts.tiered_storage.confirm(id, remote_log, offsets, &marks.objects).await?)
    }

    /// O4: before a log is emptied, this uploads again those of its records that the bucket has lost.
    ///
    /// The log is a prefix of the log that led in `epoch`, so it has the records of the objects that were named up to that epoch (O5).
    pub async fn rescue(
        &self,
        id: TopicIdPartition,
        remote_log: &RemoteLog,
        (local, epoch): (Local, LeaderEpoch),
    ) -> Result<(), Error> {
        let mut from = local.offsets.start.max(remote_log.start);
        let end = local.offsets.end.min(remote_log.end);
        while from < end {
            let broken = match self.confirm(id, remote_log, from..end).await {
                Err(Error::RemoteLog(TieredStorageError::BrokenObject(broken))) => *broken,
                // A lost manifest or page is rebuilt without this log.
                Err(Error::RemoteLog(error)) if error.is_broken() => break,
                confirmed => return confirmed,
            };
            if broken.object.name.epoch <= epoch {
                self.check_claim().await?;
                self.upload_again(remote_log, &broken, &local).await?;
            }
            from = broken.end;
        }
        Ok(())
    }

    async fn upload_again(
        &self,
        remote_log: &RemoteLog,
        broken: &BrokenObject,
        local: &Local,
    ) -> Result<bool, Error> {
        // O7: nothing is written to another cluster's folder. Without a readable manifest, only the leader can help, by writing a new one.
        let is_again = broken.object.cluster == self.own_id()
            && match self.parts.tiered_storage.upload_again(remote_log, broken, local).await {
                Err(error) if error.is_broken() => false,
                other => other?,
            };
        if is_again {
            self.set_marks(vec![*broken], false).await?;
            self.note_repaired(broken);
        }
        Ok(is_again)
    }

    /// Whether the remote log's manifest is known to be lost, so that waiting for it is useless.
    pub async fn has_lost_manifest(&self, remote_log: &RemoteLog) -> Result<bool, Error> {
        let marks = self.own_marks(MARKS_AGE_MAX_WHILE_HELD).await?;
        Ok(marks.objects.iter().any(|it| Some(it.object) == remote_log.manifest))
    }

    /// Does what this broker's replicas can for the marked objects.
    pub async fn repair_replicas(
        &self,
        replicas: &dyn Replicas,
        MendArchivesRequest { accept_data_loss }: MendArchivesRequest,
    ) -> Result<MendArchivesResponse, Error> {
        self.check_claim().await?;
        let marks = Vec::from_iter(self.own_marks(Duration::ZERO).await?.objects.iter().copied());
        let partitions = Vec::from_iter(marks.chunk_by(|one, other| one.id == other.id));
        let (image, mut problems) = (self.image(), Vec::new());
        for marks in partitions {
            let id = marks[0].id;
            let Some((replica, topic)) = replicas.replica(id).zip(image.stored_topic(id.topic_id))
            else {
                continue;
            };
            if let Err(problem) =
                self.repair_replica(replicas, replica, marks, accept_data_loss).await
            {
                problems.push(format!("{}-{}: {problem}", topic.name, id.partition));
            }
        }
        Ok(MendArchivesResponse { problems: shortened(problems) })
    }

    async fn repair_replica(
        &self,
        replicas: &dyn Replicas,
        Replica { remote_log, local, is_leader }: Replica,
        marks: &[BrokenObject],
        accepts_loss: bool,
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let (tiered_storage, id, mut left) = (&self.parts.tiered_storage, marks[0].id, Vec::new());
        for broken in marks {
            if tiered_storage.leads_to(&remote_log, broken).await?
                && !self.upload_again(&remote_log, broken, &local).await?
            {
                left.push(*broken);
            }
        }
        let local_from = local.offsets.start.max(remote_log.cleaned_end);
        let is_repairable = |it: &&BrokenObject| {
            it.lost_from(remote_log.start).is_none_or(|it| it.start >= local_from)
        };
        let repairable = Vec::from_iter(left.iter().filter(is_repairable).copied());
        if !is_leader || if accepts_loss { left.is_empty() } else { repairable.is_empty() } {
            return Ok(());
        }
        let image = self.image();
        let brokers = image.partition_by_id(id).map_or(&[][..], |it| &it.replicas);
        if let Some(offline) = brokers.iter().find(|it| accepts_loss && !image.is_live(**it)) {
            return Err(format!(
                "nothing is dropped while broker {offline}, which may have the records, is offline"
            )
            .into());
        }
        // What a lost manifest or page costs can change after it was marked, as when the log's start moves. The leader goes by what it
        // costs now. A loss that is found here has not been reported, so nobody has accepted it.
        if !accepts_loss && left.iter().any(|it| it.kind != Kind::Records) {
            let mut unmarked = self.list_objects(id, &remote_log).await?.broken;
            unmarked.retain(|it| !left.contains(it));
            left.extend(&unmarked);
            self.set_marks(unmarked, true).await?;
        }
        replicas.repair_manifest(id, left, accepts_loss).await?;
        repairable.iter().for_each(|broken| self.note_repaired(broken));
        Ok(())
    }

    fn note_repaired(&self, broken: &BrokenObject) {
        tracing::warn!(path = broken.path(), "repaired a broken object in the bucket");
        let mut repaired = self.repaired.lock();
        repaired.truncate(NAMED_MAX - 1);
        repaired.push_front((self.parts.clock.now(), broken.path()));
    }

    pub(crate) fn repaired_lately(&self) -> Vec<String> {
        let (now, repaired) = (self.parts.clock.now(), self.repaired.lock());
        let lately = repaired.iter().filter(|(at, _)| now.ms_since(*at) < REPAIRED_KEPT_MS);
        lately.map(|(_, path)| path.clone()).collect()
    }

    /// One round through the brokers of the partitions with marks. Returns their problems.
    pub(crate) async fn repair(&self, accept_data_loss: bool) -> Result<Vec<String>, Error> {
        let (image, marks) = (self.image(), self.own_marks(Duration::ZERO).await?);
        let needed = self.needed(&image, &marks).await?;
        let states = needed.iter().filter_map(|it| image.partition_by_id(it.id));
        let brokers = BTreeSet::from_iter(states.flat_map(|it| it.replicas.iter().copied()));
        let mut problems = Vec::new();
        for broker in brokers {
            let repaired = if image.is_live(broker) {
                self.parts.cluster.repair(broker, accept_data_loss).await
            } else {
                Ok(vec!["it is offline, and may have the records".to_owned()])
            };
            let its = repaired.unwrap_or_else(|error| vec![error.to_string()]);
            problems.extend(its.into_iter().map(|problem| format!("broker {broker}: {problem}")));
        }
        Ok(problems)
    }

    /// Examines what this broker could not read, and has it repaired. Runs until it is dropped.
    pub(crate) async fn watch(&self) -> ! {
        let mut next_round = Instant::now();
        loop {
            let is_due = tokio::select! {
                suspects = self.parts.tiered_storage.suspects() => {
                    // A failure of the bucket itself is ignored here, because the readers have already reported it.
                    let found = self.examine(suspects).await.unwrap_or(None);
                    found.is_some_and(|is_new| is_new || next_round <= Instant::now())
                }
                () = self.repair_wanted.notified() => true,
            };
            if is_due {
                let problems = self.repair(false).await.unwrap_or_else(|it| vec![it.to_string()]);
                problems
                    .first()
                    .inspect(|problem| tracing::warn!(problem, "cannot repair the bucket"));
                next_round = Instant::now() + ROUND_PAUSE;
            }
            sleep(EXAMINE_PAUSE).await;
        }
    }

    /// Marks the suspects that are broken. Returns whether any mark is new, or `None` if none is broken.
    pub(crate) async fn examine(&self, suspects: BTreeSet<Address>) -> Result<Option<bool>, Error> {
        self.check_claim().await?;
        let (marks, mut found) = (self.own_marks(MARKS_AGE_MAX_WHILE_HELD).await?, None);
        for Address { id, object } in suspects {
            if marks.objects.iter().any(|it| (it.id, it.object) == (id, object)) {
                found = found.or(Some(false));
                continue;
            }
            let Some(remote_log) = self.image().remote_log(id).copied() else { continue };
            let object_list = self.list_objects(id, &remote_log).await?;
            let mut broken = object_list.broken;
            if let Some(entry) = object_list.manifest.entries.iter().find(|it| it.object == object)
                && self.is_broken(id, *entry).await?
            {
                broken.push(BrokenObject::records(id, entry));
            }
            broken.retain(|it| it.kind != Kind::Records || it.end > remote_log.start);
            found = if broken.is_empty() { found } else { Some(true) };
            self.set_marks(broken, true).await?;
        }
        Ok(found)
    }
}
