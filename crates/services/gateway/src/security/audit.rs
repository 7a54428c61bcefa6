//! Reads the audit log: to list it, to verify it, and to suggest ACLs.

use thalweg_audit::{Entry, Kind, Suggestions, Verifier};
use thalweg_metadata_core::access::AUDIT_TOPIC;
use thalweg_proto::security::v1 as proto;
use thalweg_routes::OffsetQuery;
use thalweg_rpc::Error;
use thalweg_types::IsolationLevel::ReadUncommitted;
use thalweg_types::{ErrorCode, Offset, PartitionIndex, Timestamp};

use super::wire;
use crate::audit_entries::{Entries, Outages};
use crate::call::Call;
use crate::convert;
use crate::decode::{Form, Hidden, decode};
use crate::shared::Shared;
use crate::short_reads;

const READ_BYTES: usize = 256 * 1024;

/// Reads for one page, so that a filter that matches little does not run into the caller's deadline.
const READS_PER_PAGE_MAX: usize = 32;

/// A day, and an hour for the callers' clocks.
const OUTAGES_KEPT_MS: i64 = 25 * 3_600_000;

/// The records that were committed when it began.
struct Scan<'a> {
    shared: &'a Shared,
    next: Offset,
    end: Offset,
}

pub(super) async fn list(
    call: &Call,
    request: proto::ListAuditEventsRequest,
) -> Result<proto::ListAuditEventsResponse, Error> {
    let proto::ListAuditEventsRequest { since_ms, principal, kinds, page_size, page_token } =
        request;
    let page_size = convert::page_size(page_size)?;
    convert::at_most("the number of kinds", kinds.len(), 100)?;
    let kept_since_ms = call.shared.clock.now().0 - OUTAGES_KEPT_MS;
    let asks_outages = kinds == [Kind::Outage.as_ref()] && principal.is_empty();
    if asks_outages && page_token.is_empty() && since_ms >= kept_since_ms {
        let mut events = outages(&call.shared, kept_since_ms).await?;
        events.retain(|event| event.time_ms >= since_ms);
        let next_page_token =
            events.get(page_size).map(|it| it.offset.to_string()).unwrap_or_default();
        events.truncate(page_size);
        return Ok(proto::ListAuditEventsResponse { events, next_page_token });
    }
    let mut scan = Scan::since(&call.shared, since_ms).await?;
    if !page_token.is_empty() {
        let invalid = |_| Error::invalid_request("page_token is not from an earlier response");
        scan.next = scan.next.max(Offset(page_token.parse().map_err(invalid)?));
    }
    let is_wanted = |entry: &Entry| {
        entry.time_ms >= since_ms
            && (principal.is_empty() || entry.event.principal == principal)
            && (kinds.is_empty() || kinds.contains(&entry.event.kind))
    };
    let (mut entries, mut events) = (Entries::default(), Vec::new());
    for _ in 0..READS_PER_PAGE_MAX {
        let Some(records) = scan.read().await? else { break };
        let wanted = records.iter().filter_map(|(offset, value)| {
            entries.decode(value).filter(is_wanted).map(|entry| event(*offset, entry))
        });
        events.extend(wanted);
        if let Some(first_left_out) = events.get(page_size) {
            scan.next = Offset(first_left_out.offset);
            events.truncate(page_size);
            break;
        }
    }
    let next_page_token = if scan.next < scan.end { scan.next.to_string() } else { String::new() };
    Ok(proto::ListAuditEventsResponse { events, next_page_token })
}

/// A caller that gives up leaves its progress to the next one.
async fn outages(shared: &Shared, since_ms: i64) -> Result<Vec<proto::AuditEvent>, Error> {
    let mut known = shared.outages.lock().await;
    let mut scan = Scan::since(shared, since_ms).await?;
    // The log has lost its end in an unclean leader election.
    if scan.end.0 < known.next {
        *known = Outages::default();
    }
    scan.next = scan.next.max(Offset(known.next));
    known.events.retain(|event| event.time_ms >= since_ms);
    while let Some(records) = scan.read().await? {
        for (offset, value) in records {
            if Entry::decode(&value).is_ok_and(|entry| entry.event.is(Kind::Outage))
                && let Some(entry) = known.entries.decode(&value)
            {
                known.events.push(event(offset, entry));
            }
        }
        known.next = scan.next.0;
    }
    Ok(known.events.clone())
}

pub(super) async fn verify(
    call: &Call,
    _: proto::VerifyAuditRequest,
) -> Result<proto::VerifyAuditResponse, Error> {
    let mut scan = Scan::since(&call.shared, 0).await?;
    let mut verifier = Verifier::new(scan.next);
    while let Some(records) = scan.read().await? {
        records.iter().for_each(|(offset, value)| verifier.take(*offset, value));
    }
    let report = verifier.finish();
    let chains = report.chains.into_iter().map(|chain| proto::AuditChain {
        node: chain.node,
        id: chain.id,
        first_sequence: chain.first_sequence,
        last_sequence: chain.last_sequence,
        last_hash: chain.last_hash,
        lost_count: chain.lost_count,
    });
    let faults = report.faults.into_iter();
    let faults = faults.map(|it| proto::AuditFault { offset: it.offset.0, message: it.message });
    Ok(proto::VerifyAuditResponse {
        record_count: report.record_count,
        chains: chains.collect(),
        faults: faults.collect(),
        fault_count: report.fault_count,
    })
}

pub(super) async fn suggest(
    call: &Call,
    request: proto::SuggestRulesRequest,
) -> Result<proto::SuggestRulesResponse, Error> {
    let proto::SuggestRulesRequest { principal, since_ms } = request;
    convert::ensure(!principal.is_empty(), "principal is required")?;
    let access = call.image().access().clone();
    let (mut entries, mut suggestions) =
        (Entries::default(), Suggestions::new(&access, &principal));
    let mut scan = Scan::since(&call.shared, since_ms).await?;
    while let Some(records) = scan.read().await? {
        let decoded = records.iter().filter_map(|(_, value)| entries.decode(value));
        decoded.filter(|entry| entry.time_ms >= since_ms).for_each(|it| suggestions.take(&it));
    }
    let incomplete = suggestions.is_incomplete();
    let suggestions = suggestions.finish().into_iter().map(|one| proto::Suggestion {
        rule: Some(wire::from_rule(&one.rule)),
        count: one.count,
        denied_by: one.denied_by.as_ref().map(wire::from_rule),
    });
    Ok(proto::SuggestRulesResponse { suggestions: suggestions.collect(), incomplete })
}

fn event(offset: Offset, entry: Entry) -> proto::AuditEvent {
    let Entry { node, time_ms, count, event, .. } = entry;
    let right = event.right();
    proto::AuditEvent {
        operation: right.map_or(0, |right| right.operation.code().into()),
        resource_type: right.map_or(0, |right| right.resource.code().into()),
        offset: offset.0,
        time_ms,
        count,
        node,
        kind: event.kind,
        principal: event.principal,
        groups: event.groups,
        host: event.host,
        listener: event.listener,
        action: event.action,
        name: event.name,
        detail: event.detail,
    }
}

impl<'a> Scan<'a> {
    /// From the first record that was written at `since_ms` or later. Empty if nothing was ever recorded.
    async fn since(shared: &'a Shared, since_ms: i64) -> Result<Self, Error> {
        let image = shared.feed.image();
        if image.topic(AUDIT_TOPIC).is_none() {
            return Ok(Self { shared, next: Offset(0), end: Offset(0) });
        }
        let find = async |query| {
            let topic = convert::topic_name(AUDIT_TOPIC)?;
            let found = shared.broker.list_offset(topic, PartitionIndex(0), query, ReadUncommitted);
            Ok::<_, Error>(found.await?.map(|listed| listed.offset))
        };
        let start = match since_ms {
            ..=0 => OffsetQuery::Earliest,
            _ => OffsetQuery::Timestamp(Timestamp(since_ms)),
        };
        let end = find(OffsetQuery::Latest).await?.unwrap_or(Offset(0));
        Ok(Self { shared, next: find(start).await?.unwrap_or(end), end })
    }

    /// The offsets and values of some more records; `None` at the end.
    async fn read(&mut self) -> Result<Option<Vec<(Offset, bytes::Bytes)>>, Error> {
        if self.next >= self.end {
            return Ok(None);
        }
        let at = short_reads::at(&(AUDIT_TOPIC.to_owned(), 0), self.next, READ_BYTES)?;
        let call = short_reads::call(vec![at], READ_BYTES, ReadUncommitted);
        let fetched =
            self.shared.broker.fetch(call).await?.pop().map(|it| it.result).transpose()?;
        let batches = fetched.map(|fetched| fetched.batches).unwrap_or_default();
        let hidden = Hidden::new(Vec::new());
        let decoded = decode(Form::Records, batches, &hidden, self.next, 4 * READ_BYTES).await?;
        self.next = decoded.next_offset.filter(|next| *next > self.next).ok_or_else(|| {
            let message = format!("offset {} of {AUDIT_TOPIC} cannot be read now", self.next);
            Error::new(ErrorCode::OffsetNotAvailable, message).not_applied()
        })?;
        // A broker in this process answers without ever waiting.
        tokio::task::yield_now().await;
        let records = decoded.records.into_iter();
        Ok(Some(records.map(|it| (Offset(it.offset), it.value.unwrap_or_default())).collect()))
    }
}
