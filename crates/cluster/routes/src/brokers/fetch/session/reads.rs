//! The reads of a session. A read that was sent is never cancelled: if its fetch has ended, its records are kept.

use std::sync::Arc;

use thalweg_proto::internal::broker::v1 as proto;
use thalweg_rpc::Error;

use super::State;
use crate::brokers::fetch::inbox::{Event, Inbox};
use crate::brokers::fetch::kept::Position;
use crate::wire::fetch::Assembly;

#[derive(Debug)]
pub(super) struct Read {
    /// `None` once its fetch has ended.
    inbox: Option<Arc<Inbox>>,
    parts: Vec<(usize, Position)>,
    /// Those positions from which it wants records, and not only offsets.
    loads: Vec<Position>,
    assembly: Assembly,
}

impl State {
    pub(super) fn add_read(
        &mut self,
        inbox: &Arc<Inbox>,
        parts: Vec<(usize, Position)>,
        read: proto::StreamRead,
    ) -> u64 {
        let number = self.next_number();
        let asked = read.request.iter().flat_map(|it| &it.partitions).zip(&parts);
        let loads = asked.filter(|(it, _)| it.max_bytes > 0).map(|(_, part)| part.1).collect();
        let assembly =
            Assembly::new(parts.len(), read.request.as_ref().map_or(0, |it| it.max_bytes as usize));
        self.reads.insert(number, Read { inbox: Some(Arc::clone(inbox)), parts, loads, assembly });
        self.unsent_reads.insert(number, proto::StreamRead { number, ..read });
        if let Some(error) = self.closed.clone() {
            self.end_reads(Some(&error));
        }
        number
    }

    pub(super) fn abandon(&mut self, number: u64) {
        if self.unsent_reads.remove(&number).is_some() {
            self.reads.remove(&number);
        } else if let Some(read) = self.reads.get_mut(&number)
            && read.inbox.take().is_some()
        {
            for position in &read.loads {
                self.late.entry(*position).or_default();
            }
        }
    }

    pub(super) fn answer_read(&mut self, answer: proto::StreamAnswer) {
        let number = answer.number;
        let Some(answers) = self.reads.get_mut(&number).and_then(|it| it.assembly.add(answer))
        else {
            return;
        };
        self.unsent_reads.remove(&number);
        let Some(read) = self.reads.remove(&number) else { return };
        let answers = read.parts.into_iter().zip(answers);
        if let Some(inbox) = read.inbox {
            return inbox
                .put(answers.map(|((index, (_, from)), it)| (index, Event::Answered(from, it))));
        }
        for ((_, position), answer) in answers {
            if let Ok(fetched) = answer {
                self.kept.put(position, fetched);
            }
        }
        for waiters in read.loads.iter().filter_map(|position| self.late.remove(position)) {
            waiters.wake(|| Event::AskAgain);
        }
    }

    pub(super) fn end_reads(&mut self, error: Option<&Error>) {
        self.unsent_reads.clear();
        for read in std::mem::take(&mut self.reads).into_values() {
            let Some(inbox) = read.inbox else { continue };
            inbox.put(read.parts.into_iter().map(|(index, (_, from))| match error {
                Some(error) => (index, Event::Answered(from, Err(error.clone()))),
                None => (index, Event::AskAgain),
            }));
        }
        for waiters in std::mem::take(&mut self.late).into_values() {
            waiters.wake(|| Event::AskAgain);
        }
    }
}
