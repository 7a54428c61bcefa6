//! Memory that a process's listeners share with its other work. A listener closes a connection for which there is none.

use std::fmt::Debug;
use std::sync::Arc;

/// With one call, a gRPC connection was measured at 23 KiB, a Kafka connection at 17 KiB, and an idle one of HTTP at 9 KiB.
const CONNECTION_BYTES: usize = 24 << 10;

/// TLS adds its state, and a buffer for a record in each direction.
const TLS_CONNECTION_BYTES: usize = 64 << 10;

/// Counts bytes, and logs why it refuses some.
pub trait Memory: Debug + Send + Sync {
    /// `what` names those that share a limit, such as "Kafka connections". The bytes are given back when the value is dropped.
    fn take(&self, what: &'static str, bytes: usize) -> Option<Arc<dyn Debug + Send + Sync>>;
}

/// The default has no limit. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Room(Option<Arc<dyn Memory>>);

/// Bytes of a [`Room`], which are given back when the last clone is dropped.
#[derive(Debug, Clone, Default)]
pub struct Taken {
    _bytes: Option<Arc<dyn Debug + Send + Sync>>,
}

impl Room {
    pub fn new(memory: impl Memory + 'static) -> Self {
        Self(Some(Arc::new(memory)))
    }

    pub fn take(&self, what: &'static str, bytes: usize) -> Option<Taken> {
        let Some(memory) = &self.0 else { return Some(Taken::default()) };
        Some(Taken { _bytes: Some(memory.take(what, bytes)?) })
    }

    pub fn take_connection(&self, what: &'static str, has_tls: bool) -> Option<Taken> {
        self.take(what, if has_tls { TLS_CONNECTION_BYTES } else { CONNECTION_BYTES })
    }
}
