//! A worker's connection to one node. It tells the checker what the worker says and hears.

use std::time::Duration;

use async_trait::async_trait;
use thalweg_record::{Batches, DecompressLimits, records};
use thalweg_share::Windows;
use thalweg_share_core::{AckKind, Grant, Holder, Leaders, Refusal, ShareAnswer, ShareCall};
use thalweg_types::{ErrorCode, GroupId, TopicIdPartition};

use crate::checker::{Call, WindowId};
use crate::log::Written;
use crate::world::{Sim, World, index};

pub(super) struct Link<'a> {
    pub(super) sim: &'a Sim,
    pub(super) windows: &'a Windows,
    pub(super) node: usize,
    pub(super) holder: Holder,
}

/// One settlement, by the records that the node had at its offsets.
struct Said {
    partition: usize,
    /// The node's window and the coordinator's, when the call began.
    window: WindowId,
    writer: WindowId,
    acks: Vec<(Written, AckKind)>,
}

#[async_trait]
impl Leaders for Link<'_> {
    async fn share(&self, call: ShareCall) -> ShareAnswer {
        let (began, said) = self.sim.with(|world| (world.ms(), self.say(world, &call)));
        let room = call.take.as_ref().map(|take| take.room);
        let answer = self.windows.share(call).await;
        self.sim.with(|world| {
            let call = Call { holder: self.holder, began, ended: world.ms() };
            for (said, result) in said.iter().zip(&answer.settled) {
                self.hear_result(world, call, said, result);
            }
            let mut count = 0;
            for (at, grant) in &answer.granted {
                let Ok(grant) = grant else { continue };
                count += self.hear_grant(world, call, index(*at), grant);
            }
            room.iter().for_each(|room| world.checker.filled(*room, count));
        });
        answer
    }

    async fn await_share(&self, group: &GroupId, partitions: &[TopicIdPartition], wait: Duration) {
        self.windows.await_share(group, partitions, wait).await;
    }
}

impl Link<'_> {
    fn say(&self, world: &mut World, call: &ShareCall) -> Vec<Said> {
        let said = call.settlements.iter().map(|settlement| {
            world.note("settlement", format_args!("to node {}: {settlement:?}", self.node));
            let partition = index(settlement.at);
            let mut acks = Vec::new();
            for ack in &settlement.acks {
                let Some(logs) = world.logs_of(self.node) else { break };
                let named = (ack.first.0..=ack.last.0).filter_map(|it| logs[partition].at(it));
                acks.extend(named.map(|record| (*record, ack.kind.clone())));
            }
            acks.iter().for_each(|(record, kind)| world.checker.sent(self.holder, record, kind));
            settlement.parting.iter().for_each(|it| world.checker.parted(self.holder, *it));
            let window = world.nodes[self.node].windows[partition];
            Said { partition, window, writer: world.checker.writer(partition), acks }
        });
        said.collect()
    }

    fn hear_result(
        &self,
        world: &mut World,
        call: Call,
        said: &Said,
        result: &Result<(), Refusal>,
    ) {
        let windows = said.window..=world.nodes[self.node].windows[said.partition];
        for (record, kind) in &said.acks {
            let event = match (result, kind) {
                (Err(_), _) => "refused acknowledgement",
                (Ok(()), AckKind::Accept) => "acceptance",
                (Ok(()), AckKind::Renew) => "renewal",
                (Ok(()), _) => "release or rejection",
            };
            world.note(event, format_args!("{record:?} {call:?} {windows:?} {result:?}"));
            if result.is_ok() && *kind == AckKind::Renew {
                world.checker.renewed(*windows.end(), said.writer);
            }
            match result {
                Ok(()) => world.checker.settled(call, &windows, record, kind),
                Err(refusal) if refusal.code == ErrorCode::InvalidRecordState => {
                    world.checker.refused(record, kind);
                }
                // The outcome is unknown.
                Err(_) => {}
            }
        }
    }

    /// Returns the number of records.
    fn hear_grant(&self, world: &mut World, call: Call, partition: usize, grant: &Grant) -> u32 {
        world.checker.served(partition, world.producer.written.len());
        if grant.is_empty() {
            return 0;
        }
        let reader = (tokio::task::id(), partition);
        let window = world.readers.iter().find(|it| it.0 == reader).expect("it has read").1;
        let mut sent = Vec::new();
        for batch in grant.batches.iter().flat_map(|slice| Batches::new(slice)) {
            let (header, batch) = batch.expect("a whole batch");
            let decoded = records(batch, &DecompressLimits::default()).expect("a sound batch");
            for record in decoded.iter().flatten().filter(|_| !header.attributes.is_control()) {
                sent.extend(world.producer.find(record.value).map(|it| (record.offset.0, it)));
            }
        }
        let mut count = 0;
        for range in &grant.ranges {
            for offset in range.first.0..=range.last.0 {
                let record = sent.iter().find(|it| it.0 == offset).map(|it| it.1);
                let is_stale = self.node != world.leader;
                let event = if is_stale { "grant by a replaced leader" } else { "grant" };
                let deliveries = range.deliveries;
                world.note(event, format_args!("{record:?} {call:?} {window:?} #{deliveries}"));
                match record {
                    Some(it) => world.checker.granted(call, window, &it, deliveries, &world.logs),
                    None => world.checker.fail(format!("offset {offset} is granted, but not sent")),
                }
                count += 1;
            }
        }
        count
    }
}
