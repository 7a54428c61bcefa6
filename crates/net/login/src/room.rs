//! The memory and the file descriptors that a process's listeners share. A listener closes a connection for which either is missing.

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

/// Counts the descriptors of clients' connections, and logs why it refuses one.
pub trait Descriptors: Debug + Send + Sync {
    /// As [`Memory::take`], for one descriptor.
    fn take(&self, what: &'static str) -> Option<Arc<dyn Debug + Send + Sync>>;
}

/// The default has no limit. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Room {
    memory: Option<Arc<dyn Memory>>,
    descriptors: Option<Arc<dyn Descriptors>>,
}

/// A part of a [`Room`], which is given back when the last clone is dropped.
#[derive(Debug, Clone, Default)]
pub struct Taken {
    _bytes: Option<Arc<dyn Debug + Send + Sync>>,
    _descriptor: Option<Arc<dyn Debug + Send + Sync>>,
}

impl Room {
    pub fn new(memory: impl Memory + 'static) -> Self {
        Self { memory: Some(Arc::new(memory)), descriptors: None }
    }

    #[must_use]
    pub fn with_descriptors(self, descriptors: impl Descriptors + 'static) -> Self {
        Self { descriptors: Some(Arc::new(descriptors)), ..self }
    }

    pub fn take(&self, what: &'static str, bytes: usize) -> Option<Taken> {
        let Some(memory) = &self.memory else { return Some(Taken::default()) };
        Some(Taken { _bytes: Some(memory.take(what, bytes)?), _descriptor: None })
    }

    pub fn take_connection(&self, what: &'static str, has_tls: bool) -> Option<Taken> {
        let bytes =
            self.take(what, if has_tls { TLS_CONNECTION_BYTES } else { CONNECTION_BYTES })?;
        let Some(descriptors) = &self.descriptors else { return Some(bytes) };
        Some(Taken { _descriptor: Some(descriptors.take(what)?), ..bytes })
    }
}
