//! The cluster's time as a message. `None` stands for a controller that does not know it yet.

use thalweg_proto::internal::metadata::v1 as proto;
use thalweg_types::{ClusterTime, Timestamp};

pub fn time_to_proto(time: Option<ClusterTime>) -> proto::ClusterTime {
    let known = time.map(|time| proto::ClusterTime {
        now_ms: Some(time.now.0),
        reached_ms: time.reached.0,
        steady_ms: time.steady.0,
        jumped_ms: time.jumped_ms,
        is_disk_filling: time.is_disk_filling,
    });
    known.unwrap_or_default()
}

pub fn time_from_proto(time: proto::ClusterTime) -> Option<ClusterTime> {
    Some(ClusterTime {
        now: Timestamp(time.now_ms?),
        reached: Timestamp(time.reached_ms),
        steady: Timestamp(time.steady_ms),
        jumped_ms: time.jumped_ms,
        is_disk_filling: time.is_disk_filling,
    })
}
