//! Reading with a filter: the gateway searches, and sends only what matches.

use std::time::Duration;

use futures_util::StreamExt as _;
use thalweg_proto::common::v1::IsolationLevel;
use thalweg_proto::consumer::v1 as proto;
use thalweg_rpc::CLIENT_ID_HEADER;
use thalweg_types::ErrorCode;
use tokio::time::{Instant, sleep};
use tonic::metadata::MetadataValue;

use super::arguments::{Consume, Filter, Isolation};
use super::pages::Pages;
use super::plan::Late;
use super::printer::Printer;
use super::reading::Ranges;
use crate::client::link::Link;
use crate::client::{Failure, Server};
use crate::output;

const RECORDS_PER_CALL: u64 = 100_000;
const BYTES_PER_CALL: u32 = 16 << 20;
const WAIT_MS: u32 = 5000;

/// How long a search goes on without progress while leaders or gateways change.
pub(super) const RETRY_TIME_MAX: Duration = Duration::from_secs(60);
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(250);

pub(super) fn filter(filter: &Filter) -> Option<proto::RecordFilter> {
    let Filter { expression, contains, with_key } = filter;
    (expression.is_some() || contains.is_some() || with_key.is_some()).then(|| {
        proto::RecordFilter {
            expression: expression.clone().unwrap_or_default(),
            contains: contains.clone().unwrap_or_default(),
            key: with_key.clone().map(|key| key.bytes.into()),
            or_decoded_key: with_key.as_ref().is_some_and(|key| key.is_text),
        }
    })
}

pub(super) async fn run(
    server: &Server,
    link: &Link,
    arguments: &Consume,
    plan: Ranges,
    mut late: Late<'_>,
) -> Result<(), Failure> {
    let mut request =
        proto::SearchRequest { ranges: on_the_wire(plan).collect(), ..request(arguments) };
    let mut printer = Printer::begin(arguments, Some(server))?;
    let (mut pages, mut undecided) = (Pages::new(server, link), Undecided::default());
    while !printer.has_enough() {
        let is_done = request.ranges.is_empty();
        let page = tokio::select! {
            biased;
            Some(ranges) = late.next(), if arguments.follow || is_done => {
                request.ranges.extend(on_the_wire(ranges?));
                continue;
            }
            page = pages.next(&request), if !is_done => page?,
            else => break,
        };
        printer.print_found(&page.records)?;
        undecided.count(&page);
        request.ranges = page.remaining;
    }
    undecided.tell_total();
    Ok(())
}

/// The search that the arguments ask for, without its ranges.
pub(super) fn request(arguments: &Consume) -> proto::SearchRequest {
    let isolation = match arguments.isolation {
        Isolation::ReadUncommitted => IsolationLevel::ReadUncommitted,
        Isolation::ReadCommitted => IsolationLevel::ReadCommitted,
    };
    proto::SearchRequest {
        filter: filter(&arguments.filter),
        max_records: arguments.count.unwrap_or(u64::MAX).clamp(1, RECORDS_PER_CALL) as u32,
        max_bytes: BYTES_PER_CALL,
        max_wait_ms: WAIT_MS,
        isolation_level: isolation.into(),
        rack: arguments.rack.clone().unwrap_or_default(),
        ..Default::default()
    }
}

/// The number of records for which the expression had no result.
#[derive(Default)]
pub(super) struct Undecided(u64);

impl Undecided {
    /// Prints the reason for the first such record.
    pub(super) fn count(&mut self, page: &proto::SearchResponse) {
        if self.0 == 0 && page.undecided_records > 0 {
            tell_undecided(&page.undecided_reason);
        }
        self.0 += page.undecided_records;
    }

    pub(super) fn tell_total(self) {
        if self.0 > 1 {
            eprintln!(
                "thalweg: the expression had no result for {}",
                output::counted(self.0, "record")
            );
        }
    }
}

pub(super) fn tell_undecided(reason: &str) {
    let reason = thalweg_notation::hidden::escaped(reason, &[]);
    eprintln!("thalweg: a record does not match, because the expression has no result: {reason}");
}

pub(super) fn on_the_wire(ranges: Ranges) -> impl Iterator<Item = proto::SearchRange> {
    ranges.into_iter().map(|(at, offsets)| proto::SearchRange {
        topic: at.topic.to_string(),
        partition: at.partition.0,
        start_offset: offsets.start.0,
        end_offset: Some(offsets.end.0),
        error: None,
    })
}

/// A partition that fails stays among the remaining ranges, so it is tried again with the next page.
pub(crate) async fn next_page(
    server: &Server,
    request: &proto::SearchRequest,
) -> Result<proto::SearchResponse, Failure> {
    let mut client = server.consumer();
    let until = Instant::now() + RETRY_TIME_MAX;
    loop {
        let mut call = tonic::Request::new(request.clone());
        call.metadata_mut().insert(CLIENT_ID_HEADER, MetadataValue::from_static(super::CLIENT_ID));
        let failure = match client.search(call).await.map(tonic::Response::into_inner) {
            Ok(page) if page.searched_offsets > 0 => return Ok(page),
            Ok(page) => match page.remaining.iter().find_map(|it| Some((it, it.error.clone()?))) {
                Some((range, error)) => {
                    Failure::refused(format!("{}-{}", range.topic, range.partition), error)
                }
                None => return Ok(page),
            },
            Err(status) => server.failed(status),
        };
        match &failure {
            Failure::Refused { error, .. } if error.code == ErrorCode::InvalidRequest => {
                return Err(Failure::Usage(error.message.clone()));
            }
            // Throttling ends eventually, however low the quota is, so retry without a time limit.
            _ if failure.is(ErrorCode::ThrottlingQuotaExceeded) => {}
            _ if Instant::now() >= until || failure.is(ErrorCode::UnknownTopicOrPartition) => {
                return Err(failure);
            }
            Failure::Refused { error, .. } if error.retriable => {}
            Failure::Unreachable { .. } => {}
            _ => return Err(failure),
        }
        sleep(RETRY_PAUSE).await;
    }
}
