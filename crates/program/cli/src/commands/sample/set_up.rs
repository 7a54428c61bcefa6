//! Makes the sample's topics, schema and queue where they are missing.

use std::io::Write as _;
use std::time::Duration;

use thalweg_proto::admin::v1::NewTopic;
use thalweg_proto::registry::v1::{RegisterSchemaRequest, Schema};
use thalweg_types::TopicName;

use super::ownership::{self, MARK, MARK_CONFIG, Owner, THINGS, Thing};
use super::{JOBS, LETTERS, ORDERS, QUEUE, SUBJECT, orders};
use crate::arguments::values::{Span, StartAt};
use crate::client::{Failure, Server};
use crate::commands::queue::arguments::Create;
use crate::commands::{queue, topic};
use crate::pipes::Stdout;

/// Records stay for an hour, in segments of ten minutes, because retention deletes only whole segments.
const TOPIC_CONFIGS: [(&str, &str); 4] = [
    (MARK_CONFIG, MARK),
    ("cleanup.policy", "delete"),
    ("retention.ms", "3600000"),
    ("segment.ms", "600000"),
];

/// Returns the version of the orders' schema.
pub(super) async fn run(server: &Server) -> Result<i32, Failure> {
    // Nothing is made unless every name is free.
    for thing in THINGS {
        thing.require_free_or_own(server).await?;
    }
    for (name, partition_count) in [(ORDERS, 3), (JOBS, 1), (LETTERS, 1)] {
        create_topic(server, name, partition_count).await?;
    }
    if ownership::group(server, QUEUE).await?.is_none_or(|queue| queue.partitions.is_empty()) {
        queue::create::run(server, &queue_arguments()).await?;
    }
    let schema = Schema { text: orders::schema(), ..Default::default() };
    let request = RegisterSchemaRequest {
        subject: SUBJECT.to_owned(),
        schema: Some(schema),
        ..Default::default()
    };
    let registered = server.answer(server.registry().register_schema(request).await)?;
    if registered.added {
        writeln!(Stdout, "created {}", Thing::Subject)?;
    }
    Ok(registered.version.unwrap_or_default().version)
}

async fn create_topic(
    server: &Server,
    name: &'static str,
    partition_count: u32,
) -> Result<(), Failure> {
    let thing = Thing::Topic(name);
    if thing.owner(server).await? == Owner::Nobody {
        let configs = TOPIC_CONFIGS.iter().map(|&(name, value)| (name.into(), value.into()));
        let new = NewTopic {
            name: name.to_owned(),
            partition_count,
            configs: configs.collect(),
            ..Default::default()
        };
        if topic::create_one(server, new, true).await?.is_some() {
            writeln!(Stdout, "created {thing}")?;
        }
    }
    server.describe_led_topic(name).await?;
    // Somebody else may have been faster.
    thing.require_free_or_own(server).await
}

fn queue_arguments() -> Create {
    let name = |name| TopicName::new(name).expect("the sample's names are valid");
    Create {
        name: QUEUE.to_owned(),
        topics: vec![name(JOBS)],
        from: StartAt::Earliest,
        deliveries: None,
        // This is long enough for the console to show a delayed job most of the time.
        backoff: vec![Span(Duration::from_secs(10))],
        lock: None,
        order_by_key: false,
        dead_letters: Some(name(LETTERS)),
        no_copies: false,
        if_not_exists: true,
    }
}
