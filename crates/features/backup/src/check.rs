//! Checks that this broker reaches the same bucket as the others, and reports the state of the backups.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use futures_util::{TryFutureExt as _, TryStreamExt as _};
use thalweg_proto::admin::v1 as proto;
use thalweg_proto::internal::broker::v1::{ProbeBucketRequest, ProbeStep};
use thalweg_tiered_storage::BrokenObject;
use thalweg_tiered_storage_core::layout::checks_folder;
use thalweg_types::BackupName;
use tokio::time::timeout;

use crate::marks::{Marks, losses};
use crate::task::{newest_complete, stored};
use crate::{Backups, Error, NAMED_MAX, catalogue};

/// A person is waiting for the result, so the timeout is shorter than for an upload.
const STEP_TIME_MAX: Duration = Duration::from_secs(10);

impl Backups {
    /// One step of `thalweg bucket check`.
    pub async fn probe_bucket(&self, request: ProbeBucketRequest) -> proto::BrokerBucket {
        let (bucket, folder) = (self.bucket(), checks_folder(self.own_id()));
        let name = |node_id: i32| format!("{node_id}-{:016x}", request.random);
        let own = format!("{folder}/{}", name(self.parts.node_id.0));
        let result = match request.step() {
            ProbeStep::Write => {
                promptly("write", bucket.put(&own, vec![Bytes::from(own.clone())])).await
            }
            ProbeStep::Read => {
                self.read_probes(
                    &folder,
                    request.writers.iter().map(|id| (*id, name(*id))).collect(),
                )
                .await
            }
            ProbeStep::Remove => promptly("delete", bucket.delete(&own)).await,
            ProbeStep::Unspecified => Err("does not know this step of the check".to_owned()),
        };
        self.verdict(result)
    }

    async fn read_probes(&self, folder: &str, probes: Vec<(i32, String)>) -> Result<(), String> {
        let listing = self.bucket().list(folder).map_ok(|it| it.name).try_collect::<Vec<_>>();
        let listed = promptly("list", listing).await?;
        let unseen = probes.iter().filter(|(_, name)| !listed.contains(name));
        let unseen: Vec<_> = unseen.map(|(writer, _)| writer.to_string()).collect();
        if !unseen.is_empty() {
            let brokers = if unseen.len() == 1 { "broker" } else { "brokers" };
            return Err(format!("does not share its bucket with {brokers} {}", unseen.join(", ")));
        }
        let reads = probes.iter().map(|(_, name)| async move {
            let path = format!("{folder}/{name}");
            self.bucket().get(&path).map_ok(|bytes| bytes == path).await
        });
        if promptly("read", try_join_all(reads)).await?.contains(&false) {
            Err("reads other bytes than were written".to_owned())
        } else {
            Ok(())
        }
    }

    /// Describes the bucket without writing to it. Reading the newest backup takes the place of a check's test objects.
    pub async fn describe_bucket(&self) -> proto::DescribeBucketResponse {
        let image = self.image();
        let newest = stored(&image).next_back().map(|it| it.name);
        let looked = promptly("read", async {
            let holds = self.holds(self.own_id()).map_err(|error| error.to_string()).await?;
            let Some(name) = newest else { return Ok((holds, true)) };
            let is_there = self.bucket().exists(&catalogue::path(self.own_id(), name)).await;
            is_there.map(|is_there| (holds, is_there)).map_err(|error| error.to_string())
        });
        let looked = looked.await;
        let is_reachable = looked.is_ok();
        let (holds, result) = match looked {
            Ok((holds, true)) => (holds, Ok(())),
            Ok((holds, false)) => {
                let problem = "does not find the newest backup in its bucket";
                (holds, Err(problem.to_owned()))
            }
            Err(problem) => (Vec::new(), Err(problem)),
        };
        let backups = if self.takes_backups(&image) {
            Some(self.backup_status(holds, is_reachable).await)
        } else {
            None
        };
        let broker = proto::BrokerBucket { mended: self.repaired_lately(), ..self.verdict(result) };
        proto::DescribeBucketResponse { brokers: vec![broker], backups }
    }

    async fn backup_status(&self, holds: Vec<String>, is_reachable: bool) -> proto::BackupStatus {
        let mut status = proto::BackupStatus {
            recovery_point_age_ms: self.recovery_point_age_ms(),
            interval_ms: self.config().interval_ms,
            holds,
            ..Default::default()
        };
        if is_reachable && let Err(problem) = promptly("read", self.look_up(&mut status)).await {
            status.sweep_problems.push(problem);
        }
        let found = self.found.lock();
        status.sweep_problems.extend(found.problems.iter().cloned());
        proto::BackupStatus {
            gaps: found.gaps.clone(),
            missing_count: found.broken_count.max(status.missing.len()) as u64,
            ..status
        }
    }

    /// What the bucket itself says about losses and about the source.
    async fn look_up(&self, status: &mut proto::BackupStatus) -> Result<(), Error> {
        let (image, marks, needed) = self.standing().await?;
        status.missing = needed.iter().take(NAMED_MAX).map(BrokenObject::path).collect();
        status.losses = losses(&image, &needed);
        status.older_broken_count = marks.count_beyond(&needed);
        if let Some(newest) = newest_complete(&image).filter(|_| needed.is_empty())
            && !self.is_whole(newest.name, &marks).await?
        {
            status.missing.push(catalogue::path(self.own_id(), newest.name));
        }
        if let Some(source) = image.restoration().map(|it| it.source)
            && self.clusters().await?.contains(&source)
        {
            status.source_cluster_id = source.to_string();
            status.holds_source = self.has_hold(source, self.own_id()).await?;
        }
        Ok(())
    }

    /// Whether a backup can be read, and loses no records to the marked objects.
    async fn is_whole(&self, name: BackupName, marks: &Marks) -> Result<bool, Error> {
        match self.read(self.own_id(), name).await {
            Ok((_, body)) => {
                Ok(losses(&body.image, &self.needed(&body.image, marks).await?).is_empty())
            }
            Err(Error::Damaged { .. }) => Ok(false),
            Err(Error::Bucket(error)) if error.is_not_found() => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn verdict(&self, result: Result<(), String>) -> proto::BrokerBucket {
        proto::BrokerBucket {
            node_id: self.parts.node_id.0,
            url: self.bucket().describe().to_owned(),
            problem: result.err().unwrap_or_default(),
            mended: Vec::new(),
        }
    }
}

async fn promptly<T>(
    verb: &str,
    call: impl Future<Output = Result<T, impl std::fmt::Display>>,
) -> Result<T, String> {
    match timeout(STEP_TIME_MAX, call).await {
        Ok(result) => result.map_err(|error| format!("cannot {verb}: {error}")),
        Err(_) => Err(format!("cannot {verb}: no response within {} s", STEP_TIME_MAX.as_secs())),
    }
}
