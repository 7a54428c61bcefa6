//! O11: a broker writes only to the bucket that has the cluster's *claim*, a small object in its folder.
//!
//! A mistyped URL or a disk that is not mounted gives a bucket that works and is empty. Records that went there would be dropped from the
//! disks, and no other broker or restore would find them.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use thalweg_invariants::{Mutant, mutant};
use thalweg_proto::internal::broker::v1::{ProbeBucketRequest, ProbeStep};
use thalweg_tiered_storage_core::layout::claim_path;
use tokio::time::Instant;

use crate::task::stored;
use crate::{Backups, Error};

/// The content is fixed, so reading it also shows whether this broker's reads can be trusted, before it declares an object damaged.
const CLAIM: &[u8] = b"Thalweg keeps this folder. Change nothing in it.\n";

/// How long a failed check is remembered. Otherwise every partition of the broker would repeat it constantly.
const FAILURE_HOLDS: Duration = Duration::from_millis(500);

impl Backups {
    /// Checks that the bucket has the cluster's claim. Concurrent callers share one request.
    pub async fn check_claim(&self) -> Result<(), Error> {
        self.check_claim_within(Duration::ZERO).await
    }

    /// Like [`check_claim`](Self::check_claim), but accepts an earlier check that is at most `age_max` old.
    pub async fn check_claim_within(&self, age_max: Duration) -> Result<(), Error> {
        let asked = Instant::now();
        let mut last = self.claim_check.lock().await;
        if let Some((began, outcome)) = &*last
            && *began + if outcome.is_ok() { age_max } else { FAILURE_HOLDS } > asked
        {
            return outcome.clone();
        }
        let (began, outcome) = (Instant::now(), self.look_for_claim().await);
        *last = Some((began, outcome.clone()));
        outcome
    }

    async fn look_for_claim(&self) -> Result<(), Error> {
        // The claim is written before the first backup, so the metadata must be read before the claim is looked up.
        let has_backups = stored(&self.image()).next().is_some();
        match self.bucket().get(&claim_path(self.own_id())).await {
            Ok(bytes) if bytes == CLAIM => Ok(()),
            Ok(_) => self.put_claim().await.and(Err(Error::Garbled)),
            Err(error) if !error.is_not_found() => Err(error.into()),
            Err(_) if mutant!(Mutant::M83) => Ok(()),
            // Release 0.3.0 left no claim.
            Err(_) if !self.backup_objects(self.own_id()).await?.is_empty() => {
                self.put_claim().await
            }
            Err(_) if has_backups => Err(Error::OtherBucket(self.bucket().describe().to_owned())),
            Err(_) => self.claim_bucket().await,
        }
    }

    /// Makes this bucket the cluster's, if all live brokers have it.
    pub(crate) async fn claim_bucket(&self) -> Result<(), Error> {
        let (me, random) = (self.parts.node_id, self.parts.random.next_u64());
        let step =
            |step: ProbeStep| ProbeBucketRequest { step: step.into(), random, writers: vec![me.0] };
        let others =
            Vec::from_iter(self.image().live_brokers().map(|it| it.id).filter(|it| *it != me));
        if !others.is_empty() {
            let problem = self.probe_bucket(step(ProbeStep::Write)).await.problem;
            if !problem.is_empty() {
                return Err(Error::Unshared(me, problem));
            }
            let reads =
                others.iter().map(|it| self.parts.cluster.probe_bucket(*it, step(ProbeStep::Read)));
            let problems = join_all(reads).await;
            self.probe_bucket(step(ProbeStep::Remove)).await;
            for (broker, problem) in others.into_iter().zip(problems) {
                let problem = problem.unwrap_or_else(|error| format!("did not answer: {error}"));
                if !problem.is_empty() {
                    return Err(Error::Unshared(broker, problem));
                }
            }
        }
        self.put_claim().await
    }

    async fn put_claim(&self) -> Result<(), Error> {
        Ok(self.bucket().put(&claim_path(self.own_id()), vec![Bytes::from_static(CLAIM)]).await?)
    }
}
