//! A topic's name, with the codecs of its keys and values.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_types::{InvalidTopicName, PartitionIndex, TopicName, TopicPartition};

use crate::codec::{Codec, CodecError, Raw};
use crate::outgoing::{Field, Outgoing};
use crate::record::{Part, Record, Undecodable};

/// A name, and how keys of type `K` and values of type `V` are written and read. Cheap to clone.
///
/// Making one does not create the topic in the cluster.
pub struct Topic<K = Bytes, V = Bytes> {
    name: TopicName,
    pub(crate) keys: Arc<dyn Codec<K>>,
    pub(crate) values: Arc<dyn Codec<V>>,
}

impl Topic {
    /// A topic whose keys and values are bytes. Fails if no topic can have this name.
    pub fn new(name: &str) -> Result<Self, InvalidTopicName> {
        TopicName::new(name).map(Self::from)
    }
}

impl<K, V> Topic<K, V> {
    /// The same topic with another codec for its keys.
    pub fn keys<T>(self, codec: impl Codec<T>) -> Topic<T, V> {
        Topic { name: self.name, keys: Arc::new(codec), values: self.values }
    }

    /// The same topic with another codec for its values.
    pub fn values<T>(self, codec: impl Codec<T>) -> Topic<K, T> {
        Topic { name: self.name, keys: self.keys, values: Arc::new(codec) }
    }

    /// Another topic with the same codecs.
    pub fn renamed(&self, name: TopicName) -> Self {
        Self { name, keys: Arc::clone(&self.keys), values: Arc::clone(&self.values) }
    }

    /// The topic's name.
    pub fn name(&self) -> &TopicName {
        &self.name
    }

    /// One of the topic's partitions.
    pub fn partition(&self, index: i32) -> TopicPartition {
        TopicPartition { topic: self.name.clone(), partition: PartitionIndex(index) }
    }

    /// A record to send. Records with equal keys go to the same partition.
    pub fn record<'a>(&'a self, key: &'a K, value: &'a V) -> Outgoing<'a, K, V> {
        Outgoing::new(self, Field::Typed(key), Field::Typed(value))
    }

    /// A record without a key. The producer chooses its partition.
    pub fn keyless<'a>(&'a self, value: &'a V) -> Outgoing<'a, K, V> {
        Outgoing::new(self, Field::Encoded(None), Field::Typed(value))
    }

    /// A record without a value. In a compacted topic, it deletes the key.
    pub fn tombstone<'a>(&'a self, key: &'a K) -> Outgoing<'a, K, V> {
        Outgoing::new(self, Field::Typed(key), Field::Encoded(None))
    }

    /// A record whose key and value are already bytes. The codecs are not used.
    pub fn encoded<'a>(
        &'a self,
        key: Option<&'a [u8]>,
        value: Option<&'a [u8]>,
    ) -> Outgoing<'a, K, V> {
        Outgoing::new(self, Field::Encoded(key), Field::Encoded(value))
    }
}

impl<K: 'static, V: 'static> Topic<K, V> {
    /// Decodes a record that a consumer returned. It waits only if a codec must first fetch a schema.
    pub async fn read(&self, record: Record) -> Result<Record<K, V>, Undecodable> {
        if let Err(cause) = prepare(&*self.keys, record.key.as_ref()).await {
            return Err(Undecodable::new(record, Part::Key, cause));
        }
        if let Err(cause) = prepare(&*self.values, record.value.as_ref()).await {
            return Err(Undecodable::new(record, Part::Value, cause));
        }
        self.decode(record)
    }

    /// Like [`read`](Self::read), but never waits. A record whose schema was not fetched yet is undecodable.
    pub fn decode(&self, record: Record) -> Result<Record<K, V>, Undecodable> {
        let key = match record.key.as_ref().map(|bytes| self.keys.decode(bytes)).transpose() {
            Ok(key) => key,
            Err(cause) => return Err(Undecodable::new(record, Part::Key, cause)),
        };
        match record.value.as_ref().map(|bytes| self.values.decode(bytes)).transpose() {
            Ok(value) => Ok(record.with(key, value)),
            Err(cause) => Err(Undecodable::new(record, Part::Value, cause)),
        }
    }
}

async fn prepare<T: 'static>(
    codec: &dyn Codec<T>,
    bytes: Option<&Bytes>,
) -> Result<(), CodecError> {
    match bytes.and_then(|bytes| codec.prepare(bytes)) {
        Some(preparation) => preparation.await,
        None => Ok(()),
    }
}

impl From<TopicName> for Topic {
    fn from(name: TopicName) -> Self {
        Self { name, keys: Arc::new(Raw), values: Arc::new(Raw) }
    }
}

impl<K, V> Clone for Topic<K, V> {
    fn clone(&self) -> Self {
        self.renamed(self.name.clone())
    }
}

impl<K, V> fmt::Debug for Topic<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Topic").field(&self.name).finish()
    }
}

#[cfg(test)]
mod tests;
