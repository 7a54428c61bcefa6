//! This broker's part of `thalweg erase`: removes deleted records from its disk and the remote logs it leads, and reports what remains.
//! A broker that stops without replicas does the same, so that it leaves no record behind (BAL9).

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use thalweg_metadata_core::Image;
use thalweg_proto::admin::v1::Remainder;
use thalweg_proto::internal::broker::v1::Remainders;
use thalweg_storage::LogDir;
use thalweg_types::{LogIndex, NodeId};
use tokio::time::{Instant, sleep, timeout_at};

use crate::blocking::blocking;
use crate::broker::Broker;
use crate::partition::{LeaderJob, Partition};
use crate::queue_holds::Holds;

/// Work that is not done by then is reported as pending, and the caller asks again.
const WAIT_MAX: Duration = Duration::from_secs(60);
const LOOK_INTERVAL: Duration = Duration::from_millis(200);
const REMOTE_LOGS_AT_ONCE: usize = 64;
/// Further ones are counted.
const NAMED_MAX: usize = 50;

/// Why some data remains, and whether it will be removed without an operator.
type Reason = (String, bool);

impl Broker {
    pub(crate) async fn erase_replicas(&self, index: LogIndex, topics: Vec<String>) -> Remainders {
        self.served(index).await;
        let end = Instant::now() + WAIT_MAX;
        let mut reasons = self.erase_remote_logs(end).await;
        let holds = self.session.hub.queue_holds.read(&self.feed, Duration::ZERO).await;
        let hosted = self.hosted.all();
        let drop_deleted = move || {
            Vec::from_iter(hosted.iter().filter_map(|it| drop_deleted(it, &topics, &holds)))
        };
        reasons.extend(blocking(drop_deleted).await);
        let indexes = timeout_at(end, self.key_indexes.erase()).await;
        if !indexes.unwrap_or(false) {
            reasons.push(("its key index has not been renewed yet".to_owned(), true));
        }
        let erased = self.erase_files(end).await;
        reasons.extend(
            erased.unwrap_or_else(|it| vec![(format!("cannot read its disk: {it}"), true)]),
        );
        reasons.extend(self.recall_responses(end).await);

        reasons.sort_by_key(|(_, is_pending)| !is_pending);
        let more = reasons.len().saturating_sub(NAMED_MAX);
        reasons.truncate(NAMED_MAX);
        reasons.extend((more > 0).then(|| (format!("and {more} more"), false)));
        let remainder = |(reason, pending)| Remainder {
            place: format!("broker {}", self.node_id),
            reason,
            pending,
        };
        let (dir, image) = (Arc::clone(&self.log_dir), self.feed.image());
        let beside = timeout_at(end, blocking(move || unserved_beside(&dir, &image))).await;
        let all = reasons.into_iter().map(remainder).chain(beside.into_iter().flatten().flatten());
        Remainders { remainders: all.collect() }
    }

    async fn erase_remote_logs(&self, end: Instant) -> Vec<Reason> {
        let mut led = self.hosted.all();
        led.retain(|partition| partition.is_leader() && partition.remote_log().is_some());
        let jobs = stream::iter(led).map(|partition| async move {
            let done = timeout_at(end, partition.request_leader_job(LeaderJob::Erase)).await;
            let problem =
                done.unwrap_or_else(|_| Err("it is still being rewritten".to_owned())).err()?;
            Some((format!("the remote log of {}: {problem}", partition.name()), true))
        });
        let problems: Vec<_> = jobs.buffer_unordered(REMOTE_LOGS_AT_ONCE).collect().await;
        problems.into_iter().flatten().collect()
    }

    /// Responses that were read before the files were erased may still wait for their clients.
    async fn recall_responses(&self, end: Instant) -> Option<Reason> {
        self.recalls.recall();
        while self.recalls.recalled_count() > 0 {
            if end <= Instant::now() {
                let reason = "a slow Kafka client is still receiving what it had fetched before";
                return Some((reason.to_owned(), true));
            }
            sleep(LOOK_INTERVAL).await;
        }
        None
    }

    /// Returns whether no file has a record any more. It gives up at `end`, also if the disk hangs.
    pub(crate) async fn empty_disk(&self, end: Instant) -> bool {
        if self.feed.image().has_replicas(self.node_id) || self.log_dir.failure().is_some() {
            return false;
        }
        let emptying = async {
            let dir = Arc::clone(&self.log_dir);
            let keeps_logs = move || {
                dir.suspects().iter().any(|it| it.folder.exists())
                    || !dir.stray_folders().is_ok_and(|it| it.is_empty())
            };
            if blocking(keeps_logs).await {
                return false;
            }
            // The last replica may have moved away only just now.
            while !self.log_dir.logs().is_empty() {
                sleep(LOOK_INTERVAL).await;
            }
            self.erase_deleted(end).await.unwrap_or(false)
        };
        timeout_at(end, emptying).await.unwrap_or(false)
    }

    /// Returns whether the journal and the files of deleted logs have lost all deleted records by `end`.
    async fn erase_deleted(&self, end: Instant) -> std::io::Result<bool> {
        let erasure = self.log_dir.begin_erasure();
        loop {
            let dir = Arc::clone(&self.log_dir);
            let is_done = blocking(move || dir.has_erased(erasure)).await?;
            if is_done || end <= Instant::now() {
                return Ok(is_done);
            }
            sleep(LOOK_INTERVAL).await;
        }
    }

    async fn erase_files(&self, end: Instant) -> std::io::Result<Vec<Reason>> {
        if self.log_dir.failure().is_some() {
            let reason = format!(
                "its disk has failed, so nothing on it can be erased; stop the broker, wipe the disk, \
                 and run `thalweg cluster unregister-broker {} --disk-gone`",
                self.node_id
            );
            return Ok(vec![(reason, false)]);
        }
        let mut reasons = Vec::new();
        if !self.erase_deleted(end).await? {
            let reason = "it is still overwriting its journal or deleting files";
            reasons.push((reason.to_owned(), true));
        }
        let (strays, feed, now) =
            (Arc::clone(&self.strays), self.feed.clone(), self.clock.agreed());
        // A stray that cannot be deleted is named below.
        let _ = timeout_at(end, blocking(move || strays.sweep(|| feed.image(), now, 0))).await;
        let dir = Arc::clone(&self.log_dir);
        let strays = blocking(move || dir.stray_folders()).await?.into_iter();
        reasons.extend(
            strays.map(|it| (format!("the directory {it} stays until you remove it"), false)),
        );
        let suspects = self.log_dir.suspects().iter().filter(|it| it.folder.exists());
        reasons.extend(
            suspects.map(|it| {
                (format!("the log of {} is corrupt, and is not changed", it.name), false)
            }),
        );
        Ok(reasons)
    }
}

/// The data directories beside this broker's own that belong to offline or departed brokers, as on a shared disk. Waits for the disk.
///
/// The gateway reports those brokers in any case, but it knows only their ids, which need not be the numbers of their directories.
fn unserved_beside(own: &LogDir, image: &Image) -> Option<Vec<Remainder>> {
    let (logs, disk) = (own.path().file_name()?, own.path().parent()?.parent()?);
    let is_unserved = |id: &NodeId| match image.node(*id) {
        Some(node) => !node.is_live(),
        None => image.departed_brokers().any(|it| it.id == *id),
    };
    let remainder = |name: &str| {
        let directory = disk.join(name);
        let meta = LogDir::meta_at(own.fs(), &directory.join(logs)).ok()??;
        let id = image.node_id_of(meta.dir_id).filter(is_unserved)?;
        Some(Remainder {
            place: format!("the directory {}", directory.display()),
            reason: format!("it has the files of broker {id}"),
            pending: false,
        })
    };
    Some(own.fs().list(disk).ok()?.iter().filter_map(|it| remainder(&it.name)).collect())
}

/// Deletes the segments below the log's start. Waits for the disk.
///
/// If the caller names `topics`, a partly deleted segment of another is no remainder. Kafka Streams always leaves such segments.
fn drop_deleted(partition: &Partition, topics: &[String], holds: &Holds) -> Option<Reason> {
    let name = Some(partition.name()).filter(|name| !name.topic.is_internal())?;
    let before = partition.log().offsets().log_start();
    if let Err(error) = partition.apply_retention(holds.kept_from(partition.id())) {
        return Some((format!("cannot delete segments of {name}: {error}"), true));
    }
    let (start, first) =
        partition.log().inspect(|log| (log.offsets().log_start(), log.segments()[0]));
    // Its followers may have answered before they learnt of the new start (W5).
    if start > before {
        return Some((format!("records of {name} have only just expired"), true));
    }
    // A move's copy may have received nothing yet.
    let is_empty = partition.log().size_bytes() == 0;
    if !is_empty && partition.remote_log().is_some_and(|it| start < it.start.max(it.cleaned_end)) {
        return Some((format!("{name} has not dropped what its remote log no longer has"), true));
    }
    let is_asked_for = topics.is_empty() || topics.iter().any(|it| it == name.topic.as_str());
    (is_asked_for && first.base_offset < start && !first.is_empty()).then(|| {
        let (from, last, end) = (first.base_offset, start.0 - 1, first.next_offset);
        let reason = format!(
            "offsets {from} to {last} of {name} share a segment with live records. They go with it, \
             once the records before offset {end} have expired or are deleted"
        );
        (reason, false)
    })
}
