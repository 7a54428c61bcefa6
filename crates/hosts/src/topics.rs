//! The topics of a run, and how they come to be.

use std::time::Duration;

use thalweg_metadata_feed::{Feed, FeedOptions, controllers};
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_proto::internal::controller::v1::controller_client::ControllerClient;
use thalweg_rpc::Error;
use thalweg_testkit::history::Place;
use thalweg_types::ErrorCode;
use tokio::time::sleep;

use crate::controllers::endpoints;
use crate::trace::Trace;

#[derive(Debug)]
pub(crate) struct Topic {
    pub(crate) name: &'static str,
    pub(crate) partitions: i32,
    pub(crate) replicas: i32,
    /// How its records are sent.
    pub(crate) is_idempotent: bool,
}

/// All of them are flushed before they are acknowledged.
pub(crate) const ALL: &[Topic] = &[
    Topic { name: "orders", partitions: 3, replicas: 3, is_idempotent: true },
    Topic { name: "events", partitions: 2, replicas: 3, is_idempotent: false },
    Topic { name: "alone", partitions: 3, replicas: 1, is_idempotent: true },
];

/// Created up front, because the default of 50 partitions would make a run slow. Only coordinators write to it.
pub(crate) const OFFSETS: &Topic =
    &Topic { name: "__consumer_offsets", partitions: 2, replicas: 3, is_idempotent: false };

/// The clients' topics and the offsets topic.
pub(crate) fn with_offsets() -> impl Iterator<Item = &'static Topic> {
    ALL.iter().chain([OFFSETS])
}

impl Topic {
    pub(crate) fn places(&self) -> Vec<Place> {
        let place = |partition| Place { topic: self.name.to_owned(), partition };
        (0..self.partitions).map(place).collect()
    }

    fn wanted(&self) -> proto::NewTopic {
        proto::NewTopic {
            name: self.name.to_owned(),
            partition_count: self.partitions,
            replication_factor: self.replicas,
            ..Default::default()
        }
    }
}

/// Creates them, as soon as there are brokers enough.
pub(crate) async fn create(trace: &Trace) -> turmoil::Result {
    let mut client = ControllerClient::new(controllers(endpoints())?);
    for topic in with_offsets() {
        loop {
            let request =
                proto::CreateTopicsRequest { topics: vec![topic.wanted()], validate_only: false };
            let error = match client.create_topics(request).await {
                Ok(answer) => answer
                    .into_inner()
                    .topics
                    .into_iter()
                    .find_map(|one| one.error)
                    .map(Error::from_detail),
                Err(status) => Some(Error::from(status)),
            };
            match error {
                None => break,
                Some(error) if error.code == ErrorCode::TopicAlreadyExists => break,
                Some(error) => {
                    trace.note(format_args!("{} is not created: {:?}", topic.name, error.code));
                }
            }
            sleep(Duration::from_millis(250)).await;
        }
        trace.note(format_args!("{} is created", topic.name));
    }
    Ok(())
}

/// Waits until the running host could know all of them.
pub(crate) async fn await_created() -> turmoil::Result {
    let feed = Feed::start(controllers(endpoints())?, FeedOptions::default());
    let is_there = |topic: &Topic| feed.image().topic(topic.name).is_some();
    while !with_offsets().all(is_there) {
        sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}
