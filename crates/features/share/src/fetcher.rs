//! Fetches records for one member of a share group. A Kafka share session and a gRPC worker each have one [`ShareFetcher`].
//!
//! The caller alternates between [`ShareFetcher::exchange`], which acknowledges and acquires records but does not wait for any, and
//! [`ShareFetcher::wait`], which waits but acquires nothing and can therefore be cancelled.

use std::collections::HashSet;
use std::time::Duration;

use thalweg_share_core::{
    Acknowledgements, AcquireRequest, AcquireResult, FetchBudget, Leaders, RequestedPartition,
    ShareAnswer, ShareCall, ShareError, ShareMemberId,
};
use thalweg_types::{ErrorCode, GroupId, TopicIdPartition};

/// The pause after a transient error. A wait at the leaders would return at once in that case, and the caller would spin.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The longest wait at the leaders. Asking again tells them that the share-partitions are still in use, so they stay loaded.
const WAIT_MAX: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct ShareFetcher {
    group: GroupId,
    /// The partitions that the member reads, sorted and without duplicates.
    partitions: Vec<RequestedPartition>,
    /// Selects the partition that is asked first. It grows with each exchange, so that a busy partition cannot starve the others.
    rotation: usize,
    transient_error: Option<ShareError>,
}

impl ShareFetcher {
    /// Give each member a different `rotation`, so that the members start at different partitions.
    pub fn new(group: GroupId, rotation: u64) -> Self {
        Self { group, partitions: Vec::new(), rotation: rotation as usize, transient_error: None }
    }

    pub fn partitions(&self) -> impl ExactSizeIterator<Item = TopicIdPartition> {
        self.partitions.iter().map(|requested| requested.at)
    }

    /// Adds partitions to read. Adding a partition again changes nothing.
    pub fn add(&mut self, partitions: impl IntoIterator<Item = TopicIdPartition>) {
        let added = partitions.into_iter().map(|at| RequestedPartition { at, is_new: true });
        self.partitions.extend(added);
        // An existing entry sorts before its new duplicate, so it is the one that is kept.
        self.partitions.sort_by_key(|requested| (requested.at, requested.is_new));
        self.partitions.dedup_by_key(|requested| requested.at);
    }

    pub fn forget(&mut self, partitions: &HashSet<TopicIdPartition>) {
        self.partitions.retain(|requested| !partitions.contains(&requested.at));
    }

    /// The transient error of the last exchange, if it had one. The answer of an exchange does not list such errors.
    pub fn transient_error(&self) -> Option<&ShareError> {
        self.transient_error.as_ref()
    }

    /// Sends the acknowledgements, and acquires the records that are available now in the partitions that pass `check`.
    ///
    /// The answer lists only the partitions that have records or a permanent error.
    pub async fn exchange(
        &mut self,
        leaders: &dyn Leaders,
        acknowledgements: Vec<Acknowledgements>,
        (member_id, budget): (ShareMemberId, FetchBudget),
        mut check: impl FnMut(TopicIdPartition) -> Result<(), ShareError>,
    ) -> ShareAnswer {
        self.rotation = self.rotation.wrapping_add(1);
        let (mut partitions, mut denied) = (Vec::new(), Vec::new());
        // A caller that only wants to acknowledge passes a budget that is already full.
        if !budget.is_full() {
            for requested in self.rotated_partitions() {
                match check(requested.at) {
                    Ok(()) => partitions.push(*requested),
                    Err(error) => denied.push((requested.at, Err(error))),
                }
            }
        }
        let acquire =
            (!partitions.is_empty()).then_some(AcquireRequest { member_id, partitions, budget });
        let call = |acknowledgements| ShareCall {
            group: self.group.clone(),
            acknowledgements,
            acquire: acquire.clone(),
        };

        let mut answer = leaders.share(call(acknowledgements)).await;
        // A leader that has just noticed a reset of the group reloads the share-partition at the next call, so ask once more. The
        // acknowledgements have their results already and are not sent again.
        if answer.acquisitions.iter().any(is_fenced) && !answer.has_records() {
            let second = leaders.share(call(Vec::new())).await;
            answer = ShareAnswer { ack_results: answer.ack_results, ..second };
        }

        self.note_results(&answer.acquisitions);
        answer.acquisitions.retain(has_records_or_permanent_error);
        answer.acquisitions.append(&mut denied);
        answer
    }

    /// Returns when another exchange may find records, or after `time_max`.
    pub async fn wait(&self, leaders: &dyn Leaders, time_max: Duration) {
        if self.transient_error.is_some() {
            return tokio::time::sleep(time_max.min(RETRY_PAUSE)).await;
        }
        let partitions: Vec<_> = self.partitions().collect();
        leaders.await_share(&self.group, &partitions, time_max.min(WAIT_MAX)).await;
    }

    /// All partitions, starting with the one whose turn it is.
    fn rotated_partitions(&self) -> impl Iterator<Item = &RequestedPartition> {
        let start = self.rotation % self.partitions.len().max(1);
        self.partitions[start..].iter().chain(&self.partitions[..start])
    }

    /// Remembers which partitions a leader has served, and the last transient error.
    fn note_results(&mut self, results: &[AcquireResult]) {
        self.transient_error = None;
        for (at, result) in results {
            match result {
                Ok(_) => {
                    if let Ok(index) = self.partitions.binary_search_by_key(at, |it| it.at) {
                        self.partitions[index].is_new = false;
                    }
                }
                Err(error) if error.is_transient() => self.transient_error = Some(error.clone()),
                Err(_) => {}
            }
        }
    }
}

fn is_fenced((_, result): &AcquireResult) -> bool {
    result.as_ref().is_err_and(|error| error.code == ErrorCode::FencedStateEpoch)
}

fn has_records_or_permanent_error((_, result): &AcquireResult) -> bool {
    match result {
        Ok(acquisition) => !acquisition.is_empty(),
        Err(error) => !error.is_transient(),
    }
}
