//! A group that reads the load through gRPC's Subscribe, and sends `done` for each record.
//!
//! It joins before the first write, so it must get every record although its reset policy is `latest`. After a failure it may get some again.

use std::cell::RefCell;
use std::ops::Range;

use futures_util::stream;
use thalweg_notation::amounts::counted;
use thalweg_proto::consumer::v1::subscribe_request::Message as Request;
use thalweg_proto::consumer::v1::subscribe_response::Message as Response;
use thalweg_proto::consumer::v1::{
    CommitNow, CommittedOffset, CommittedOffsetsRequest, OffsetReset, RecordRef, RecordRefs,
    SubscribeRequest, SubscribeStart,
};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::sleep;

use super::Partition;
use crate::names::Part;
use crate::records::read;
use crate::run::Run;
use crate::step::{COORDINATOR, Fault, GATEWAY, Problem};

/// The group's only member.
pub(super) struct Group<'a> {
    partitions: &'a [Partition],
    /// In the order of `partitions`.
    readings: RefCell<Vec<Reading>>,
    member_id: RefCell<String>,
    /// Of the open stream. The gateway bounds the unfinished records, and so what waits here.
    requests: RefCell<Option<UnboundedSender<Request>>>,
    /// Why nothing has arrived since then.
    failure: RefCell<Option<Fault>>,
}

/// What the member has got of one partition. The load has no transactions, so its offsets have no gaps.
#[derive(Debug, Clone, Default)]
struct Reading {
    is_assigned: bool,
    /// The offset after the furthest record.
    next: i64,
    repeated_count: u64,
    /// Records that were acknowledged when the partition was first assigned.
    early_count: Option<u64>,
    /// The first offsets that were left out, and the service that has done so.
    skipped: Option<(Range<i64>, &'static str)>,
}

/// What the group has read of some partitions.
pub(super) struct Tally {
    pub(super) record_count: i64,
    pub(super) repeated_count: u64,
    /// Records that were written before the group had their partition.
    pub(super) early_count: u64,
}

impl<'a> Group<'a> {
    pub(super) fn new(partitions: &'a [Partition]) -> Self {
        let readings = vec![Reading::default(); partitions.len()].into();
        let (member_id, requests, failure) = Default::default();
        Self { partitions, readings, member_id, requests, failure }
    }

    /// Subscribes again whenever the stream breaks.
    pub(super) async fn keep_reading(&self, run: &Run<'_>) -> ! {
        run.remains.borrow_mut().groups.push(run.names.of(Part::Load));
        loop {
            let Err(fault) = self.subscribe(run).await;
            self.failure.replace(Some(fault));
            self.readings.borrow_mut().iter_mut().for_each(|it| it.is_assigned = false);
            sleep(read::WAIT).await;
        }
    }

    pub(super) async fn await_assignment(
        &self,
        run: &Run<'_>,
        indexes: Range<usize>,
    ) -> Result<(), Problem> {
        let is_assigned = async || {
            // A member keeps its partitions for a while without a coordinator, but gets no records.
            committed(run).await?;
            match indexes.clone().find(|index| !self.readings.borrow()[*index].is_assigned) {
                Some(index) => Err(self.not_yet(format!("partition {index} is not assigned"))),
                None => Ok(()),
            }
        };
        run.steps.retried(COORDINATOR, "get the group's partitions", is_assigned).await
    }

    /// The verdict on these partitions, after the writers have stopped. `sender` is at fault if their records do not arrive.
    pub(super) async fn check(
        &self,
        run: &Run<'_>,
        indexes: Range<usize>,
        sender: &str,
    ) -> Result<Tally, Problem> {
        let end = |index: usize| self.partitions[index].ledger.borrow().end;
        let behind = |verb: &str, position: &dyn Fn(usize) -> i64| {
            let index = indexes.clone().find(|index| position(*index) < end(*index));
            index.map_or(Ok(()), |index| {
                let (position, end) = (position(index), end(index));
                Err(self.not_yet(format!("it has {verb} {position} of {end} in partition {index}")))
            })
        };
        self.await_assignment(run, indexes.clone()).await?;
        let has_read = async || behind("read", &|index| self.readings.borrow()[index].next);
        run.steps.retried(sender, "bring the group to the end", has_read).await?;
        let readings = self.readings.borrow()[indexes.clone()].to_vec();
        for (index, reading) in indexes.clone().zip(&readings) {
            reading.expect_whole(index)?;
        }
        let has_committed = async || {
            self.send(Request::Commit(CommitNow {}));
            let offsets = committed(run).await?;
            let of = |index| offsets.iter().find(|it| it.partition as usize == index)?.offset;
            behind("committed", &|index| of(index).unwrap_or(0))
        };
        run.steps.retried(COORDINATOR, "commit the finished records", has_committed).await?;
        Ok(Tally {
            record_count: readings.iter().map(|it| it.next).sum(),
            repeated_count: readings.iter().map(|it| it.repeated_count).sum(),
            early_count: readings.iter().filter_map(|it| it.early_count).sum(),
        })
    }

    async fn subscribe(&self, run: &Run<'_>) -> Result<!, Fault> {
        let (sender, mut receiver) = unbounded_channel();
        self.requests.replace(Some(sender));
        self.send(Request::Start(SubscribeStart {
            group_id: run.names.of(Part::Load),
            topics: vec![run.names.of(Part::Load)],
            offset_reset: OffsetReset::Latest.into(),
            resume_member_id: self.member_id.borrow().clone(),
            ..SubscribeStart::default()
        }));
        let requests = stream::poll_fn(move |context| {
            let next = receiver.poll_recv(context);
            next.map(|next| next.map(|message| SubscribeRequest { message: Some(message) }))
        });
        let mut responses = run.gateway.consumer().subscribe(requests).await?.into_inner();
        while let Some(response) = responses.message().await? {
            response.message.into_iter().for_each(|message| self.receive(message));
        }
        Err(Fault::not_yet("the stream has ended"))
    }

    fn receive(&self, response: Response) {
        let mut readings = self.readings.borrow_mut();
        match response {
            Response::Joined(member) => *self.member_id.borrow_mut() = member.member_id,
            Response::Assigned(assigned) => {
                self.failure.take();
                for start in assigned.partitions {
                    let index = start.partition as usize;
                    let Some(reading) = readings.get_mut(index) else { continue };
                    reading
                        .assign(start.offset, self.partitions[index].ledger.borrow().acknowledged);
                }
            }
            Response::Gone(gone) => {
                for gone in gone.partitions {
                    let Some(reading) = readings.get_mut(gone.partition as usize) else { continue };
                    reading.is_assigned = false;
                }
            }
            Response::Records(fetched) => {
                let mut records = Vec::new();
                for fetched in fetched.partitions {
                    let partition = fetched.partition;
                    self.failure.replace(Fault::check(fetched.error).err());
                    let Some(reading) = readings.get_mut(partition as usize) else { continue };
                    for offset in fetched.records.iter().map(|record| record.offset) {
                        reading.receive(offset);
                        records.push(RecordRef { partition, offset, ..RecordRef::default() });
                    }
                }
                // `done` takes any order, so the test does not use the easiest one.
                records.reverse();
                if !records.is_empty() {
                    self.send(Request::Done(RecordRefs { records }));
                }
            }
            _ => {}
        }
    }

    fn send(&self, request: Request) {
        if let Some(requests) = &*self.requests.borrow() {
            // A stream that has broken reports that among its responses.
            let _ = requests.send(request);
        }
    }

    fn not_yet(&self, state: String) -> Fault {
        match self.failure.borrow().clone() {
            Some(fault) => fault.reworded(|why| format!("{state}: {why}")).retriable(),
            None => Fault::not_yet(state),
        }
    }
}

impl Reading {
    /// The start is the group's committed offset, or what the coordinator answers in its place.
    fn assign(&mut self, start: i64, acknowledged: u64) {
        self.is_assigned = true;
        self.early_count.get_or_insert(acknowledged);
        self.jump(start, COORDINATOR);
    }

    fn receive(&mut self, offset: i64) {
        self.jump(offset, GATEWAY);
        self.repeated_count += u64::from(offset < self.next);
        self.next = self.next.max(offset + 1);
    }

    fn jump(&mut self, offset: i64, service: &'static str) {
        if offset > self.next {
            self.skipped.get_or_insert((self.next..offset, service));
            self.next = offset;
        }
    }

    fn expect_whole(&self, partition: usize) -> Result<(), Problem> {
        let Some((Range { start, end }, service)) = &self.skipped else { return Ok(()) };
        let records = counted(end - start, "record");
        let text =
            format!("the group skipped {records} of partition {partition}, from offset {start}");
        Err(Problem::of(service, text))
    }
}

async fn committed(run: &Run<'_>) -> Result<Vec<CommittedOffset>, Fault> {
    let group_id = run.names.of(Part::Load);
    let request = CommittedOffsetsRequest { group_id, ..CommittedOffsetsRequest::default() };
    Ok(run.gateway.consumer().committed_offsets(request).await?.into_inner().offsets)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each stream begins at its first number, and then delivers the others.
    fn read(streams: &[&[i64]]) -> Reading {
        let mut reading = Reading::default();
        for stream in streams {
            reading.assign(stream[0], 0);
            stream[1..].iter().for_each(|offset| reading.receive(*offset));
        }
        reading
    }

    #[test]
    fn records_may_arrive_again_after_a_failure() {
        let reading = read(&[&[0, 0, 1, 2], &[1, 1, 2, 3]]);
        assert_eq!((reading.expect_whole(0), reading.next, reading.repeated_count), (Ok(()), 4, 2));
    }

    #[test]
    fn a_late_start_names_the_coordinator_and_a_gap_in_a_stream_the_gateway() {
        let failure =
            |service, text| Err(Problem::of(service, format!("the group skipped {text}")));
        let late = failure(COORDINATOR, "3 records of partition 4, from offset 0");
        assert_eq!(read(&[&[3, 3, 4]]).expect_whole(4), late);
        let gap = failure(GATEWAY, "1 record of partition 0, from offset 1");
        assert_eq!(read(&[&[0, 0, 2]]).expect_whole(0), gap);
    }
}
