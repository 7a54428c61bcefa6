//! A run writes a record every second to show that it lives. The gateway sets the timestamp, so all runs share the cluster's clock.

use std::time::Duration;

use bytes::Bytes;
use thalweg_proto::consumer::v1::OffsetSpec;
use thalweg_types::ErrorCode;
use tokio::time::{sleep, timeout};

use crate::names::{Names, Part};
use crate::records::{read, write};
use crate::run::Run;
use crate::step::Fault;

const INTERVAL: Duration = Duration::from_secs(1);
const WRITE_TIME_MAX: Duration = Duration::from_secs(2);

/// A live run that can reach the cluster writes a heartbeat within this time.
pub(crate) const GAP_MAX: Duration = Duration::from_secs(5);

const _: () = assert!(INTERVAL.as_secs() + WRITE_TIME_MAX.as_secs() < GAP_MAX.as_secs());

pub(crate) async fn keep_up(run: &Run<'_>) -> ! {
    let place = run.names.place(Part::Heartbeat, 0);
    loop {
        // The checks report a cluster that takes no writes.
        let _ = timeout(WRITE_TIME_MAX, write::produce(run, &place, None, &[Bytes::new()])).await;
        sleep(INTERVAL).await;
    }
}

/// When a run last showed that it lives, in milliseconds since 1970. Without a heartbeat, that is its start.
pub(crate) async fn last_ms(run: &Run<'_>, names: &Names) -> Result<i64, Fault> {
    let place = names.place(Part::Heartbeat, 0);
    let last_ms = match read::look_up(run, &place, OffsetSpec::MaxTimestamp).await {
        Ok(listed) => listed.timestamp_ms,
        Err(fault) if fault.is(ErrorCode::UnknownTopicOrPartition) => None,
        Err(fault) => return Err(fault),
    };
    let start_ms = i64::try_from(names.start_s.saturating_mul(1000)).unwrap_or(i64::MAX);
    Ok(last_ms.unwrap_or(start_ms))
}
