//! `--latest`: a topic as a table, or one of its keys.

use thalweg_proto::common::v1::IsolationLevel;
use thalweg_proto::consumer::v1 as proto;
use thalweg_types::ErrorCode;
use tokio::time::{Instant, sleep};

use super::arguments::Consume;
use super::printer::Printer;
use super::search::{self, RETRY_PAUSE, RETRY_TIME_MAX};
use crate::client::{Failure, Server};
use crate::output;

pub(super) async fn run(server: &Server, arguments: &Consume) -> Result<(), Failure> {
    let [topic] = &arguments.topics[..] else {
        return Err(Failure::Usage("--latest reads one topic".to_owned()));
    };
    let mut request = proto::ReadRequest {
        topic: topic.to_string(),
        partitions: arguments.partitions.clone(),
        filter: search::filter(&arguments.filter),
        follow: arguments.follow,
        rack: arguments.rack.clone().unwrap_or_default(),
        latest_per_key: true,
        ..Default::default()
    };
    if !request.follow && look_up_of(&request).is_none() {
        tell_held(server, topic.as_str()).await?;
    }
    let mut printer = Printer::begin(arguments, Some(server))?;
    let (mut until, mut told) = (Instant::now() + RETRY_TIME_MAX, String::new());
    loop {
        let cursor = request.cursor.clone();
        let result = match look_up_of(&request) {
            Some(look_up) => match get(server, look_up, &mut printer).await {
                // The index has the bytes of a key, and only a read can compare its decoded form.
                Err(Failure::Incomplete(_)) if arguments.decode => {
                    read(server, &mut request, &mut printer).await
                }
                result => result,
            },
            None => read(server, &mut request, &mut printer).await,
        };
        let Err(failure) = result else { return Ok(()) };
        let mut has_advanced = cursor != request.cursor;
        match &failure {
            _ if failure.is(ErrorCode::UnknownTopicOrPartition) => return Err(failure),
            Failure::Refused { error, .. }
                if error.code == ErrorCode::OffsetNotAvailable && error.message != told =>
            {
                eprintln!("thalweg: {}", error.message);
                (told, has_advanced) = (error.message.clone(), true);
            }
            Failure::Refused { error, .. } if error.retriable => {}
            Failure::Unreachable { .. } if !request.cursor.is_empty() => {}
            _ => return Err(failure),
        }
        if has_advanced {
            until = Instant::now() + RETRY_TIME_MAX;
        } else if Instant::now() >= until {
            return Err(failure);
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Without this, the table would seem to be newer than it is.
async fn tell_held(server: &Server, topic: &str) -> Result<(), Failure> {
    let described = server.describe_topic(topic).await?;
    let spec = proto::OffsetSpec::Latest.into();
    let query = |partition| proto::OffsetQuery {
        topic: topic.to_owned(),
        partition,
        spec,
        ..Default::default()
    };
    let queries: Vec<_> = (0..).take(described.partitions.len()).map(query).collect();
    let mut ends = Vec::new();
    for isolation in [IsolationLevel::ReadUncommitted, IsolationLevel::ReadCommitted] {
        let request = proto::ListOffsetsRequest {
            queries: queries.clone(),
            isolation_level: isolation.into(),
        };
        ends.push(server.answer(server.consumer().list_offsets(request).await)?.offsets);
    }
    let both = ends[0].iter().zip(&ends[1]);
    let count: i64 =
        both.filter_map(|(all, stable)| Some((all.offset? - stable.offset?).max(0))).sum();
    if count > 0 {
        eprintln!(
            "thalweg: an open transaction holds back up to {}",
            output::counted(count, "change")
        );
    }
    Ok(())
}

/// The `Get` that gives the same as the read, if there is one.
fn look_up_of(read: &proto::ReadRequest) -> Option<proto::GetRequest> {
    let filter =
        read.filter.as_ref().filter(|it| it.expression.is_empty() && it.contains.is_empty())?;
    let key = filter.key.clone().filter(|_| !read.follow && read.partitions.len() <= 1)?;
    Some(proto::GetRequest {
        topic: read.topic.clone(),
        keys: vec![key],
        partition: read.partitions.first().copied(),
    })
}

async fn get(
    server: &Server,
    request: proto::GetRequest,
    printer: &mut Printer,
) -> Result<(), Failure> {
    let topic = request.topic.clone();
    let entries =
        server.consumer().get(request).await.map_err(|it| server.failed(it))?.into_inner().entries;
    let records: Vec<_> = entries.into_iter().filter_map(|entry| entry.record).collect();
    if records.is_empty() {
        return Err(Failure::Incomplete(format!(
            "topic {topic} has no value for a key of exactly these bytes; if its keys have a schema, add --decode"
        )));
    }
    print(printer, &topic, &records)
}

/// Keeps the request's cursor up to date, so that a broken read can go on.
async fn read(
    server: &Server,
    request: &mut proto::ReadRequest,
    printer: &mut Printer,
) -> Result<(), Failure> {
    let failed = |status| server.failed(status);
    let mut responses = server.consumer().read(request.clone()).await.map_err(failed)?.into_inner();
    while !printer.has_enough()
        && let Some(response) = responses.message().await.map_err(failed)?
    {
        if !response.undecided_reason.is_empty() {
            search::tell_undecided(&response.undecided_reason);
        }
        print(printer, &request.topic, &response.records)?;
        // A read from a cursor also has the tombstones, which a reader who has seen nothing does not need.
        if !response.records.is_empty() || response.caught_up || !request.cursor.is_empty() {
            request.cursor = response.cursor;
        }
    }
    Ok(())
}

fn print(printer: &mut Printer, topic: &str, records: &[proto::Record]) -> Result<(), Failure> {
    for record in records {
        if !printer.has_enough() {
            printer.print((topic, record.partition), &record.into())?;
        }
    }
    Ok(printer.flush()?)
}
