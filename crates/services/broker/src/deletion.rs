//! DeleteRecords: moves log start offsets up. The next retention run deletes the segments below them.
//!
//! A successful response means that the records cannot reappear, neither after a crash nor under another leader. So the call waits for the
//! local flush, for the controller to commit the log start (R22), and for every other live replica.
//!
//! The log start never passes an undecided transaction, so the call waits for those first.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_metadata_core::is_reserved_topic;
use thalweg_storage::LogDir;
use thalweg_types::{Offset, PartitionIndex};
use tokio::time::{Instant, timeout_at};

use crate::blocking::blocking;
use crate::error::DeleteRecordsError;
use crate::partition::Partition;
use crate::{Broker, TopicRef};

/// In Kafka the timeout covers only the wait for followers, so a client may leave it at 0. Here it must outlast the commit.
const COMMIT_WAIT_MIN: Duration = Duration::from_secs(5);

/// The first offset to keep, and the result of looking up its partition. [`Offset::NONE`] deletes everything committed.
pub(crate) type Wanted = (Offset, Result<Arc<Partition>, DeleteRecordsError>);

/// The partition, unless its topic is reserved or mirrors another.
pub(crate) fn find(
    broker: &Broker,
    topic: &str,
    index: PartitionIndex,
) -> Result<Arc<Partition>, DeleteRecordsError> {
    let partition = broker.partition(&TopicRef::Name(topic), index)?;
    if is_reserved_topic(partition.name().topic.as_str()) {
        Err(DeleteRecordsError::InternalTopic(topic.to_owned()))
    } else if partition.read_only().is_some() {
        Err(DeleteRecordsError::Mirrored)
    } else {
        Ok(partition)
    }
}

/// Returns each partition's log start, in request order, once it is durable on all live replicas. Waits at most `wait` for transactions and
/// other replicas.
pub(crate) async fn delete_records(
    log_dir: &Arc<LogDir>,
    wanted: Vec<Wanted>,
    wait: Duration,
) -> Vec<Result<Offset, DeleteRecordsError>> {
    let end = Instant::now() + wait;
    let partitions: Vec<_> = wanted.iter().map(|(_, found)| found.as_ref().ok().cloned()).collect();
    let deleted = delete_here(log_dir, wanted).await;
    let finished = deleted.into_iter().zip(partitions).map(|(here, partition)| async move {
        let (partition, log_start) = match (here, partition) {
            (Err(DeleteRecordsError::Unstable { to, .. }), Some(partition)) => {
                // After a timeout, the second attempt reports which transaction is still open.
                let _ = timeout_at(end, partition.stable_up_to(to)).await;
                delete_here(log_dir, vec![(to, Ok(partition))]).await.remove(0)?
            }
            (here, _) => here?,
        };
        everywhere(&partition, log_start, end).await
    });
    join_all(finished).await
}

async fn delete_here(
    log_dir: &Arc<LogDir>,
    wanted: Vec<Wanted>,
) -> Vec<Result<(Arc<Partition>, Offset), DeleteRecordsError>> {
    let delete = |(to, found): Wanted| {
        let partition = found?;
        let log_start = partition.delete_records(to)?;
        Ok((partition, log_start))
    };
    let log_dir = Arc::clone(log_dir);
    // Writing to the journal and flushing it wait for the disk.
    blocking(move || {
        let deleted: Vec<_> = wanted.into_iter().map(delete).collect();
        match log_dir.step_flush() {
            Ok(_) => deleted,
            Err(failed) => {
                let unflushed = || DeleteRecordsError::Unflushed(failed.clone());
                deleted.into_iter().map(|here| here.and_then(|_| Err(unflushed()))).collect()
            }
        }
    })
    .await
}

async fn everywhere(
    partition: &Partition,
    log_start: Offset,
    end: Instant,
) -> Result<Offset, DeleteRecordsError> {
    let committing = async {
        partition.move_remote_log_start(log_start).await?;
        partition.commit_log_start(log_start).await
    };
    let committed = timeout_at(end.max(Instant::now() + COMMIT_WAIT_MIN), committing).await;
    committed
        .or(Err(DeleteRecordsError::Uncommitted))?
        .map_err(DeleteRecordsError::LeadershipLost)?;
    let deleted = timeout_at(end, partition.deleted_everywhere(log_start)).await;
    deleted.or(Err(DeleteRecordsError::TimedOut))?.map_err(DeleteRecordsError::LeadershipLost)?;
    Ok(log_start)
}

#[cfg(test)]
mod tests {
    use thalweg_log_core::{CleanupPolicy, LogConfig};
    use thalweg_replication_core::Partition as Registration;
    use thalweg_types::{Acks, ErrorCode, NodeId, Outcome};

    use super::*;
    use crate::fixture::{Fixture, batch, follow, led_by, take_over};

    /// Five records, four of them committed.
    fn filled(fixture: &Fixture) -> Arc<Partition> {
        let partition = fixture.leading();
        for records in [4, 1] {
            let batch = batch(records);
            let produced = crate::fixture::checked(&batch);
            partition.append(batch, &produced, Acks::Leader, None, None).unwrap();
            if records == 4 {
                fixture.log_dir.step_flush().unwrap();
            }
        }
        partition
    }

    async fn delete(
        fixture: &Fixture,
        partition: &Arc<Partition>,
        to: i64,
    ) -> Result<Offset, ErrorCode> {
        let wanted = vec![(Offset(to), Ok(Arc::clone(partition)))];
        let deleted = delete_records(&fixture.log_dir, wanted, Duration::ZERO).await.remove(0);
        deleted.map_err(|error| error.code())
    }

    #[tokio::test]
    async fn the_log_begins_where_it_was_asked_to_and_never_moves_back() {
        let fixture = Fixture::stepped();
        let partition = filled(&fixture);

        assert_eq!(delete(&fixture, &partition, 2).await, Ok(Offset(2)));
        assert_eq!(delete(&fixture, &partition, 1).await, Ok(Offset(2)), "they are gone");
        assert_eq!(partition.log().offsets().log_start(), Offset(2));
        let committed = partition.log().offsets().high_watermark();
        assert_eq!(delete(&fixture, &partition, -1).await, Ok(committed), "everything committed");
        assert_eq!(partition.log().offsets().log_start(), committed);
    }

    #[tokio::test]
    async fn an_answer_is_given_when_it_is_durable() {
        let fixture = Fixture::stepped();
        let partition = filled(&fixture);

        assert_eq!(delete(&fixture, &partition, 2).await, Ok(Offset(2)));

        // Only the journal's own record of the flush is still unflushed.
        assert!(fixture.log_dir.step_flush().unwrap());
        assert!(!fixture.log_dir.step_flush().unwrap());
    }

    #[tokio::test]
    async fn what_is_not_committed_cannot_be_deleted() {
        let fixture = Fixture::stepped();
        let partition = filled(&fixture);

        for offset in [5, i64::MAX, -2, i64::MIN] {
            let deleted = delete(&fixture, &partition, offset).await;
            assert_eq!(deleted, Err(ErrorCode::OffsetOutOfRange), "{offset}");
        }
        assert_eq!(partition.log().offsets().log_start(), Offset(0));
    }

    #[tokio::test]
    async fn who_does_not_lead_and_who_keeps_a_record_of_every_key_deletes_nothing() {
        let fixture = Fixture::stepped();
        let partition = filled(&fixture);
        let cleanup_policy = CleanupPolicy { delete: false, compact: true };
        partition.log().configure(LogConfig { cleanup_policy, ..LogConfig::default() });
        assert_eq!(delete(&fixture, &partition, 1).await, Err(ErrorCode::PolicyViolation));

        partition.log().configure(LogConfig::default());
        follow(&partition, 2, 2);
        assert_eq!(delete(&fixture, &partition, 1).await, Err(ErrorCode::NotLeaderOrFollower));
        assert_eq!(partition.log().offsets().log_start(), Offset(0));
    }

    /// The leader may be replaced by a replica that still has the records.
    #[tokio::test]
    async fn a_deletion_that_not_everybody_has_made_is_in_doubt() {
        let fixture = Fixture::stepped();
        let partition = filled(&fixture);
        fixture.log_dir.step_flush().unwrap();
        let both = vec![NodeId(1), NodeId(2)];
        let with_another = Registration { replicas: both.clone(), isr: both, ..led_by(1, 2) };
        take_over(&partition, &with_another);
        let wait = |wait| {
            let wanted = vec![(Offset(2), Ok(Arc::clone(&partition)))];
            let log_dir = Arc::clone(&fixture.log_dir);
            async move { delete_records(&log_dir, wanted, wait).await.remove(0).unwrap_err() }
        };

        let error = wait(Duration::from_millis(1)).await;
        assert_eq!((error.code(), error.outcome()), (ErrorCode::RequestTimedOut, Outcome::Unknown));
        assert_eq!(partition.log().offsets().log_start(), Offset(2), "it stays");

        let waiting = tokio::spawn(wait(Duration::from_secs(1_000)));
        tokio::time::sleep(Duration::from_millis(50)).await;
        assert!(!waiting.is_finished());
        follow(&partition, 2, 3);
        let error = waiting.await.unwrap();
        assert_eq!(
            (error.code(), error.outcome()),
            (ErrorCode::NotLeaderOrFollower, Outcome::Unknown)
        );
    }
}
