//! Typed calls on top of the rounds: from items to a request, and from its response to their results.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use futures_util::FutureExt as _;
use parking_lot::Mutex;
use thalweg_kafka_codec::{ApiKey, KafkaString};
use thalweg_types::{Outcome, PartitionIndex, TopicName, TopicPartition};

use super::rounds::{Effect, Target};
use super::{Admin, Results};
use crate::cluster::{Call, Connection};
use crate::{Error, ErrorKind, Operation};

/// What a response says about its items, in any order. An error concerns them all.
pub(super) type Answers<K, T> = Result<Vec<(K, Result<T, Error>)>, Error>;

/// The items of one request, in the order of their keys.
pub(super) type Batch<'a, K, I> = [&'a (K, I)];

impl Admin {
    /// `request` gets the items for one node and the version of the call. `read` gets the response and the same items.
    pub(super) async fn each<R, K, I, T>(
        &self,
        effect: Effect,
        items: Vec<(K, I)>,
        target: impl Fn(&K) -> Target + Send,
        request: impl Fn(&Batch<'_, K, I>, i16) -> R + Send + Sync,
        read: impl Fn(R::Response, &Batch<'_, K, I>) -> Answers<K, T> + Send + Sync,
    ) -> Results<K, T>
    where
        R: Call,
        K: Ord + Clone + Send + Sync,
        I: PartialEq + Send + Sync,
        T: Send,
    {
        let (items, mut results) = distinct(items);
        let values = Mutex::new(BTreeMap::new());
        let attempt = |connection: Connection, indexes: Vec<usize>| {
            let batch: Vec<_> = indexes.into_iter().map(|index| &items[index]).collect();
            let (request, read, values) = (&request, &read, &values);
            async move {
                let version = connection.version::<R>()?.min(version_max(R::KEY));
                let response =
                    connection.call_at(version, request(&batch, version), Duration::ZERO).await?;
                let mut answers: BTreeMap<_, _> = read(response, &batch)?.into_iter().collect();
                let each = batch.iter().map(|(key, _)| {
                    let value =
                        answers.remove(key).ok_or_else(|| malformed("leaves the item out"))??;
                    values.lock().insert(key.clone(), value);
                    Ok(())
                });
                Ok(each.collect())
            }
            .boxed()
        };
        let targets = items.iter().map(|(key, _)| target(key)).collect();
        let ends = self.run_rounds(effect, targets, &attempt).await;
        let mut values = std::mem::take(&mut *values.lock());
        for ((key, _), end) in items.iter().zip(ends) {
            let value =
                end.map(|()| values.remove(key).expect("an item that succeeded has a value"));
            results.insert(key.clone(), value);
        }
        Results(results)
    }

    /// A call with one result.
    pub(super) async fn one<R: Call, T: Send>(
        &self,
        effect: Effect,
        target: Target,
        request: impl Fn(i16) -> R + Send + Sync,
        read: impl Fn(R::Response) -> Result<T, Error> + Send + Sync,
    ) -> Result<T, Error> {
        let results = self.each(
            effect,
            vec![((), ())],
            move |()| target.clone(),
            |_, version| request(version),
            |response, _| Ok(vec![((), read(response))]),
        );
        results.await.into_iter().next().expect("each item has a result").1
    }

    /// Sends the same request to every node. It fails unless all answer, because a partial list would be mistaken for the whole.
    pub(super) async fn of_all_nodes<R: Call, T: Send>(
        &self,
        request: impl Fn() -> R + Send + Sync,
        read: impl Fn(R::Response) -> Result<Vec<T>, Error> + Send + Sync,
    ) -> Result<Vec<T>, Error> {
        let nodes =
            self.describe_cluster().await?.nodes.into_iter().map(|node| (node.id, ())).collect();
        let results = self.each(
            Effect::Read,
            nodes,
            |node| Target::Node(*node),
            |_, _| request(),
            |response, nodes| Ok(vec![(nodes[0].0, read(response))]),
        );
        Ok(results.await.all()?.into_values().flatten().collect())
    }
}

type Distinct<K, I, T> = (Vec<(K, I)>, BTreeMap<K, Result<T, Error>>);

/// Sorts the items and drops duplicates. A key that occurs with two different contents gets an error instead.
fn distinct<K: Ord + Clone, I: PartialEq, T>(items: Vec<(K, I)>) -> Distinct<K, I, T> {
    let (mut kept, mut refused) = (BTreeMap::new(), BTreeMap::new());
    for (key, item) in items {
        match kept.entry(key) {
            Entry::Vacant(place) => drop(place.insert(item)),
            Entry::Occupied(earlier) if *earlier.get() == item => {}
            Entry::Occupied(earlier) => {
                let error = invalid("the call names this item twice, with different contents");
                refused.insert(earlier.key().clone(), Err(error));
            }
        }
    }
    (kept.into_iter().filter(|(key, _)| !refused.contains_key(key)).collect(), refused)
}

/// Later versions name topics by id, or only add a form for many items. Every broker from Kafka 2.1 on has one of these.
fn version_max(key: ApiKey) -> i16 {
    match key {
        ApiKey::OffsetCommit => 9,
        ApiKey::OffsetFetch => 7,
        ApiKey::DeleteTopics => 5,
        _ => i16::MAX,
    }
}

// ---- For requests ----

pub(super) fn names(names: &[&str]) -> Vec<(String, ())> {
    names.iter().map(|name| ((*name).to_owned(), ())).collect()
}

pub(super) fn keys<K: Clone>(keys: &[K]) -> Vec<(K, ())> {
    keys.iter().map(|key| (key.clone(), ())).collect()
}

pub(super) fn wire_names<I>(batch: &Batch<'_, String, I>) -> Vec<KafkaString> {
    batch.iter().map(|(name, _)| name.as_str().into()).collect()
}

/// The partitions of a request under their topics.
pub(super) fn by_topic<I, P, T>(
    batch: &Batch<'_, TopicPartition, I>,
    partition: impl Fn(i32, &I) -> P,
    topic: impl Fn(KafkaString, Vec<P>) -> T,
) -> Vec<T> {
    let topics = batch.chunk_by(|one, other| one.0.topic == other.0.topic).map(|of_topic| {
        let partitions = of_topic.iter().map(|(at, item)| partition(at.partition.0, item));
        topic((&of_topic[0].0.topic).into(), partitions.collect())
    });
    topics.collect()
}

// ---- For responses ----

/// The partitions of a response, each with its topic. `read` returns the index too.
pub(super) fn by_partition<P, T>(
    topics: impl IntoIterator<Item = (KafkaString, Vec<P>)>,
    read: impl Fn(P) -> (i32, T),
) -> Result<Vec<(TopicPartition, T)>, Error> {
    let mut all = Vec::new();
    for (name, partitions) in topics {
        let topic = TopicName::new(&name).map_err(|_| malformed("has an invalid topic name"))?;
        all.extend(partitions.into_iter().map(&read).map(|(index, value)| {
            (TopicPartition { topic: topic.clone(), partition: PartitionIndex(index) }, value)
        }));
    }
    Ok(all)
}

/// Partitions that a response lists by their indexes.
pub(super) fn partitions(
    topics: impl IntoIterator<Item = (KafkaString, Vec<i32>)>,
) -> Result<Vec<TopicPartition>, Error> {
    Ok(by_partition(topics, |index| (index, ()))?.into_iter().map(|(at, ())| at).collect())
}

pub(super) fn check(code: i16, message: &Option<KafkaString>) -> Result<(), Error> {
    Error::check(Operation::Admin, code, message.as_deref())
}

pub(super) fn check_code(code: i16) -> Result<(), Error> {
    check(code, &None)
}

pub(super) fn text(text: Option<KafkaString>) -> Option<String> {
    text.map(|text| text.to_string())
}

/// The protocol writes "none" as a negative number.
pub(super) fn present<T: PartialOrd + Default>(number: T) -> Option<T> {
    (number >= T::default()).then_some(number)
}

pub(super) fn malformed(how: &str) -> Error {
    Error::new(Operation::Admin, ErrorKind::Protocol, format!("the response {how}"))
        .with_outcome(Outcome::Unknown)
}

pub(super) fn invalid(why: &str) -> Error {
    Error::new(Operation::Admin, ErrorKind::InvalidArgument, why)
}
