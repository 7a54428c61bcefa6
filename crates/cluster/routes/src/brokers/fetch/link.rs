//! Carries a session to its broker: on a fetch stream, or by calls if the broker declines that.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{TryStreamExt as _, stream};
use thalweg_metadata_feed::Feed;
use thalweg_panics::critical;
use thalweg_proto::internal::broker::v1 as proto;
use thalweg_rpc::frames::{self, Connection, Protocol};
use thalweg_rpc::slices::Slices;
use thalweg_rpc::{Dialer, Error, MESSAGE_BYTES_MAX, Role};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tonic::transport::Channel;

use super::calls;
use super::kept::Kept;
use super::session::LinkSession;
use crate::errors;

/// A broker that has declined the stream is asked again this often, because another may have ended.
const UPGRADE_PAUSE: Duration = Duration::from_secs(5);

/// How a broker is reached.
pub(crate) struct Way {
    /// `None` for a broker in this process.
    pub(crate) address: Option<(Dialer, String)>,
    pub(crate) channels: Vec<Channel>,
}

/// Dropping it closes the session.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) session: Arc<LinkSession>,
    _task: JoinSet<()>,
}

/// Closes the session even if its task is dropped.
struct Closing(Arc<LinkSession>);

impl Link {
    /// Connects in the background. The session takes requests at once.
    pub(crate) fn open(runtime: &Handle, feed: Feed, kept: Arc<Kept>, way: Way) -> Self {
        let mut changed = feed.changed();
        changed.mark_unchanged();
        let session = Arc::new(LinkSession::new(feed, kept));
        let closing = Closing(Arc::clone(&session));
        let carrying = async move {
            let session = &closing.0;
            let following = async {
                while changed.changed().await.is_ok() {
                    session.follow_metadata();
                }
                std::future::pending::<!>().await
            };
            let Err(error) = tokio::select! {
                biased;
                never = following => Ok(never),
                ended = carry(session, way) => ended,
            };
            tracing::debug!(%error, "fetch stream ended");
            session.close(&error.not_applied());
        };
        let mut task = JoinSet::new();
        task.spawn_on(critical("a fetch stream", carrying), runtime);
        Self { session, _task: task }
    }
}

async fn carry(session: &Arc<LinkSession>, way: Way) -> Result<!, Error> {
    let Some((dialer, address)) = &way.address else { calls::carry(session, &way.channels).await };
    let connect = || frames::connect_for(Protocol::Fetches, dialer, address, Role::Broker);
    if let Some(connection) = connect().await? {
        return carry_frames(session, connection).await;
    }
    let upgraded = async {
        loop {
            tokio::time::sleep(UPGRADE_PAUSE).await;
            if let Ok(Some(connection)) = connect().await {
                return connection;
            }
        }
    };
    let connection = tokio::select! {
        biased;
        connection = upgraded => connection,
        never = calls::carry(session, &way.channels) => return Ok(never),
    };
    session.upgrade();
    carry_frames(session, connection).await
}

async fn carry_frames(session: &Arc<LinkSession>, connection: Connection) -> Result<!, Error> {
    let (mut responses, sender) =
        connection.split_lasting::<proto::FetchStreamResponse>(MESSAGE_BYTES_MAX);
    let asking = Arc::clone(session);
    let requests = stream::poll_fn(move |context| {
        asking.poll_request(context).map(|request| Some(Ok(Slices::of(&request))))
    });
    let receiving = async {
        while let Some(response) = responses.try_next().await? {
            session.receive(response.answers);
        }
        Ok::<_, Error>(())
    };
    // The sender comes first, so that a flood of answers cannot use up the task's turn before any request is written.
    tokio::select! {
        biased;
        () = sender.send_all(requests) => {}
        received = receiving => received?,
    }
    Err(ended())
}

fn ended() -> Error {
    errors::unavailable("the connection to the broker has ended")
}

impl Drop for Closing {
    fn drop(&mut self) {
        self.0.close(&ended());
    }
}
