//! One stream of markers: they are appended in the order they came, and each is answered when it is committed or refused.
//!
//! If a partition cannot commit, each of its markers takes up one slot of the stream until its wait times out.

use std::sync::Arc;

use futures_util::future::{BoxFuture, ready};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, Stream, StreamExt as _, stream};
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_routes::wire::transactions::{
    MARKERS_AT_ONCE_MAX, decode_marker, encode_marker_result,
};
use thalweg_rpc::nodes::permissions;
use thalweg_rpc::{Error, Role};
use tokio::sync::watch;
use tonic::{Status, Streaming};

use super::convert;
use crate::broker::{Broker, TopicRef};
use crate::error::AppendError;

/// Most unanswered markers. Each costs a few hundred bytes.
const MARKERS_IN_FLIGHT_MAX: usize = 65_536;

type PendingMarker = BoxFuture<'static, proto::MarkerResult>;

pub(super) fn answers(
    broker: Arc<Broker>,
    role: Option<Role>,
    requests: Streaming<proto::WriteMarkersRequest>,
    closing: watch::Receiver<bool>,
) -> impl Stream<Item = Result<proto::WriteMarkersResponse, Status>> + Send {
    let markers =
        Markers { broker, role, requests, closing, is_reading: true, pending: Default::default() };
    stream::try_unfold(markers, |mut markers| async move {
        Ok(markers.next().await?.map(|answer| (answer, markers)))
    })
}

struct Markers {
    broker: Arc<Broker>,
    /// The sender's role; `None` without TLS.
    role: Option<Role>,
    requests: Streaming<proto::WriteMarkersRequest>,
    closing: watch::Receiver<bool>,
    /// False once the sender has closed its side.
    is_reading: bool,
    pending: FuturesUnordered<PendingMarker>,
}

impl Markers {
    /// The next message; `None` after the last.
    async fn next(&mut self) -> Result<Option<proto::WriteMarkersResponse>, Error> {
        while self.is_reading || !self.pending.is_empty() {
            let has_room = self.pending.len() + MARKERS_AT_ONCE_MAX <= MARKERS_IN_FLIGHT_MAX;
            let request = tokio::select! {
                biased;
                Some(first) = self.pending.next() => return Ok(Some(self.with_others(first))),
                // The sender repeats unanswered markers at the next leader.
                () = self.closing.wait_for(|closing| *closing).map(drop) => break,
                request = self.requests.message(), if self.is_reading && has_room => request?,
            };
            match request {
                Some(request) => self.append(request.markers).await?,
                None => self.is_reading = false,
            }
        }
        Ok(None)
    }

    /// Results come in groups, by the flush that covers them.
    fn with_others(&mut self, first: proto::MarkerResult) -> proto::WriteMarkersResponse {
        let mut results = vec![first];
        while results.len() < MARKERS_AT_ONCE_MAX
            && let Some(Some(result)) = self.pending.next().now_or_never()
        {
            results.push(result);
        }
        proto::WriteMarkersResponse { results }
    }

    async fn append(&mut self, markers: Vec<proto::MarkerWrite>) -> Result<(), Error> {
        let count = markers.len();
        if count > MARKERS_AT_ONCE_MAX {
            return Err(Error::invalid_request(format!(
                "too many markers in one message: {count}, the limit is {MARKERS_AT_ONCE_MAX}"
            )));
        }
        for write in markers {
            let refused = |error| ready(encode_marker_result(write.number, Err(error))).boxed();
            let answer = begin(&self.broker, self.role, &write).await.unwrap_or_else(refused);
            self.pending.push(answer);
        }
        Ok(())
    }
}

/// Appends a marker. The returned future waits for its commit.
async fn begin(
    broker: &Arc<Broker>,
    role: Option<Role>,
    write: &proto::MarkerWrite,
) -> Result<PendingMarker, Error> {
    if write.coordinator_partition.is_some() {
        permissions::require(role, &[Role::Coordinator], "write a coordinator's marker")?;
    }
    let (at, marker, author) = decode_marker(write)?;
    let appended = match broker.partition(&TopicRef::Name(at.topic.as_str()), at.partition) {
        Ok(partition) => broker.append_marker(&partition, marker, author).await,
        Err(unknown) => Err(AppendError::from(unknown)),
    };
    let pending = appended.map_err(|error| convert::not_produced(broker, &error.into(), &at))?;
    let (broker, number) = (Arc::clone(broker), write.number);
    let answer = async move {
        let result = broker.marker_committed(pending).await;
        let result = result.map_err(|error| convert::not_produced(&broker, &error, &at));
        encode_marker_result(number, result)
    };
    Ok(answer.boxed())
}
