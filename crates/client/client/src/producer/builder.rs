//! Making a producer.

use std::sync::Arc;

use thalweg_client_core::producer::Guarantee;

use super::sender::Sender;
use super::settings::ProducerSettings;
use super::{Handle, Interceptor, Partitioner, Producer, Shared};
use crate::cluster::Cluster;
use crate::settings::Table as _;
use crate::{Client, Error};

/// The settings of a [`Producer`] before it starts.
#[derive(Clone, derive_more::Debug)]
#[must_use]
#[debug("ProducerBuilder {{ settings: {settings:?}, .. }}")]
pub struct ProducerBuilder {
    pub(super) cluster: Cluster,
    pub(super) settings: ProducerSettings,
    pub(super) interceptors: Vec<Arc<dyn Interceptor>>,
    pub(super) partitioner: Option<Arc<dyn Partitioner>>,
}

impl Client {
    /// Begins a producer.
    pub fn producer(&self) -> ProducerBuilder {
        ProducerBuilder {
            cluster: self.cluster.clone(),
            settings: ProducerSettings::default(),
            interceptors: Vec::new(),
            partitioner: None,
        }
    }
}

impl ProducerBuilder {
    /// Changes one setting, by its name in Kafka.
    ///
    /// # Errors
    /// If the name is unknown or the value is malformed.
    pub fn set(mut self, name: &str, value: &str) -> Result<Self, Error> {
        self.settings.set(name, value)?;
        Ok(self)
    }

    /// Adds an interceptor. Interceptors run in the order in which they were added.
    pub fn interceptor(mut self, interceptor: impl Interceptor) -> Self {
        self.interceptors.push(Arc::new(interceptor));
        self
    }

    /// Replaces the choice of partitions for records that name none.
    pub fn partitioner(mut self, partitioner: impl Partitioner) -> Self {
        self.partitioner = Some(Arc::new(partitioner));
        self
    }

    /// Gets a producer id and starts the producer. With a `transactional.id`, this fences earlier producers with that id and ends their
    /// transaction.
    ///
    /// # Errors
    /// If the settings contradict each other, or if the cluster gives no id within `default.api.timeout.ms`.
    pub async fn build(self) -> Result<Producer, Error> {
        let rules = self.settings.rules(self.cluster.settings())?;
        let guarantee = rules.guarantee;
        #[cfg(feature = "opentelemetry")]
        let builder = self.interceptor(crate::trace::Propagate);
        #[cfg(not(feature = "opentelemetry"))]
        let builder = self;
        let shared = Arc::new(Shared::new(builder, rules));
        if guarantee != Guarantee::Plain {
            Box::pin(shared.renew_identity()).await?;
        }
        Sender::spawn(Arc::clone(&shared));
        Ok(Producer(Arc::new(Handle(shared))))
    }
}
