//! A partition's log as the runtime's [`LogPort`]: time limits, and the mapping of errors.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_coordinator_runtime::{Condition, LogEnds, LogPort, PortError};
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_routes::{LeaderLog, RoutedBrokers};
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, LeaderEpoch, Offset, Outcome, TopicPartition};
use tokio::time::timeout;

/// Longest time for the leader to report the log's offsets, or to begin to send its records.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);

/// Longest time for an append to be committed. After that its outcome is unknown, and the partition is reloaded.
const COMMIT_TIME_MAX: Duration = Duration::from_secs(10);

/// Size of one read while loading. Its records are replayed without yielding, which takes some milliseconds.
const READ_BYTES_MAX: usize = 2 << 20;

/// Opens the logs of partitions.
pub(crate) trait Logs: Send + Sync + 'static {
    type Log: LogPort;

    fn open(self: &Arc<Self>, at: TopicPartition) -> Self::Log;
}

pub(crate) struct RoutedLog(LeaderLog);

impl Logs for RoutedBrokers {
    type Log = RoutedLog;

    fn open(self: &Arc<Self>, at: TopicPartition) -> RoutedLog {
        RoutedLog(LeaderLog::new(Arc::clone(self), at))
    }
}

impl LogPort for RoutedLog {
    fn locate(&self) -> impl Future<Output = Result<LogEnds, PortError>> + Send + 'static {
        let log = self.0.clone();
        within(ANSWER_TIME_MAX, async move { Ok(log_ends(&log.describe().await?)) })
    }

    fn read(
        &self,
        from: Offset,
    ) -> impl Future<Output = Result<Vec<Bytes>, PortError>> + Send + 'static {
        let log = self.0.clone();
        within(ANSWER_TIME_MAX, async move { log.read(from, READ_BYTES_MAX).await })
    }

    fn append(
        &self,
        condition: Condition,
        batch: Bytes,
    ) -> impl Future<Output = Result<(), PortError>> + Send + 'static {
        let condition = proto::CoordinatorCondition {
            leader_epoch: condition.leader_epoch.0,
            expected_end: condition.expected_end.0,
            coordinator_epoch: condition.coordinator_epoch.0,
            chain: condition.chain,
            opens_chain: condition.opens_chain,
        };
        // The broker's own timeout expires first.
        within(COMMIT_TIME_MAX + ANSWER_TIME_MAX, self.0.append(condition, batch, COMMIT_TIME_MAX))
    }
}

async fn within<T>(
    time_max: Duration,
    call: impl Future<Output = Result<T, Error>>,
) -> Result<T, PortError> {
    match timeout(time_max, call).await {
        Ok(answer) => answer.map_err(refused),
        Err(_) => Err(PortError::Unknown("the request to the partition leader timed out".into())),
    }
}

fn log_ends(answer: &proto::DescribeLogResponse) -> LogEnds {
    LogEnds {
        leader_epoch: LeaderEpoch(answer.leader_epoch),
        epoch_start_offset: Offset(answer.epoch_start_offset),
        log_start_offset: Offset(answer.log_start_offset),
        high_watermark: Offset(answer.high_watermark),
        log_end_offset: Offset(answer.log_end_offset),
    }
}

fn refused(error: Error) -> PortError {
    match (error.outcome, error.code) {
        (Outcome::NotApplied, ErrorCode::NotCoordinator) => PortError::Deposed(error.message),
        (Outcome::NotApplied, _) => PortError::Refused(error.message),
        (Outcome::Unknown, _) => PortError::Unknown(error.message),
    }
}
