//! Picks the connections that speak frames out of those of a gRPC server.

use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use tokio::sync::Semaphore;

use super::{Connection, FIRST_BYTE, Protocol, read_preface, write_preface};
use crate::accept::{self, Admitted};
use crate::limits::CONNECT_TIMEOUT;
use crate::nodes::permissions;
use crate::simulation::Io;

/// Bounds the memory for unfinished messages, one on each connection. Further peers fall back to gRPC.
pub(super) const CONNECTIONS_MAX: usize = 128;

/// Each thread of a gateway's Kafka listener has a fetch stream of its own.
const FETCH_CONNECTIONS_MAX: usize = 2048;

#[derive(Clone, Default, derive_more::Debug)]
#[debug("Acceptor")]
pub(crate) struct Acceptor {
    services: Vec<Service>,
}

#[derive(Clone)]
struct Service {
    protocol: Protocol,
    /// The gRPC method whose job frames do, and whose permissions they have.
    method: &'static str,
    serve: Arc<dyn Fn(Connection) -> BoxFuture<'static, ()> + Send + Sync>,
    places: Arc<Semaphore>,
}

impl Acceptor {
    pub(crate) fn add(
        &mut self,
        protocol: Protocol,
        method: &'static str,
        serve: impl Fn(Connection) -> BoxFuture<'static, ()> + Send + Sync + 'static,
    ) {
        let places = Arc::new(Semaphore::new(match protocol {
            Protocol::Main | Protocol::Appends => CONNECTIONS_MAX,
            Protocol::Fetches => FETCH_CONNECTIONS_MAX,
        }));
        self.services.push(Service { protocol, method, serve: Arc::new(serve), places });
    }

    /// Serves the connections that speak frames, and returns the others.
    pub(crate) fn filter<IO: Io>(self, admitted: Admitted<IO>) -> Admitted<IO> {
        // Admission has already limited the connections, and the wait for their first byte.
        let sorted = admitted.map(move |connection| self.clone().sort(connection));
        sorted.buffer_unordered(usize::MAX).filter_map(std::future::ready).boxed()
    }

    /// Resolves when no append stream is open, and declines new ones from then on. Breaking one off would leave its outcomes unknown.
    pub(crate) async fn drain(&self) {
        for Service { places, .. } in
            self.services.iter().filter(|it| it.protocol == Protocol::Appends)
        {
            let _all = places.acquire_many(CONNECTIONS_MAX as u32).await;
            places.close();
        }
    }

    async fn sort<IO: Io>(
        self,
        mut connection: accept::Connection<IO>,
    ) -> Option<accept::Connection<IO>> {
        if connection.peek().await.ok()? != FIRST_BYTE {
            return Some(connection);
        }
        let caller = connection.watcher.node;
        tokio::spawn(self.accept(Connection { io: Box::new(connection), caller }));
        None
    }

    async fn accept(self, mut connection: Connection) {
        let Connection { io, caller } = &mut connection;
        let Ok(Some(protocol)) = tokio::time::timeout(CONNECT_TIMEOUT, read_preface(io)).await
        else {
            return;
        };
        let Some(service) = self.services.iter().find(|it| it.protocol == protocol) else { return };
        let permitted = caller.map_or(Ok(()), |node| permissions::check(node.role, service.method));
        let Ok(_place) = service.places.try_acquire() else { return };
        if write_preface(io, protocol).await.is_err() {
            return;
        }
        match permitted {
            Ok(()) => (service.serve)(connection).await,
            Err(refusal) => {
                let (_, sender) = connection.split::<()>(0);
                sender.send_all(futures_util::stream::iter([Err(refusal)])).await;
            }
        }
    }
}
