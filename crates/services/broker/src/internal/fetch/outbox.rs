//! Orders the answers of a fetch stream, so that a backlog does not delay the readers at a log's end.
//!
//! Small answers share a message. Large ones take turns, one piece each, and a message of small answers may follow every piece.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::Stream;
use thalweg_routes::wire::fetch::{encode_answer, put_answer};
use thalweg_rpc::Error;
use thalweg_rpc::slices::Slices;
use tokio::sync::mpsc;

use super::Pieces;

/// The answers in one message share their memory at the receiver, and the slowest reader keeps all of it.
const SMALL_BYTES: usize = 16 << 10;

pub(super) struct Answer {
    pub(super) number: u64,
    pieces: VecDeque<Slices>,
    _place: Arc<()>,
}

/// The messages to send. An error ends the stream.
pub(super) struct Outbox {
    answers: mpsc::UnboundedReceiver<Result<Answer, Error>>,
    small: VecDeque<Answer>,
    large: VecDeque<Answer>,
    was_small: bool,
}

impl Answer {
    pub(super) fn new(number: u64, place: Arc<()>, result: Result<Pieces, Error>) -> Self {
        Self { number, pieces: encode_answer(number, result), _place: place }
    }

    fn is_small(&self) -> bool {
        self.pieces.iter().map(Slices::len).sum::<usize>() <= SMALL_BYTES
    }
}

impl Outbox {
    pub(super) fn new(answers: mpsc::UnboundedReceiver<Result<Answer, Error>>) -> Self {
        Self { answers, small: VecDeque::new(), large: VecDeque::new(), was_small: false }
    }

    fn enqueue(&mut self, answer: Answer) {
        match answer.pieces.len() {
            0 => {}
            1 if answer.is_small() => self.small.push_back(answer),
            _ => self.large.push_back(answer),
        }
    }

    fn next_message(&mut self) -> Option<Slices> {
        let mut message = Slices::default();
        self.was_small = !self.small.is_empty() && (!self.was_small || self.large.is_empty());
        if self.was_small {
            while message.len() < SMALL_BYTES
                && let Some(mut answer) = self.small.pop_front()
            {
                put_answer(&mut message, answer.pieces.pop_front()?);
            }
        } else {
            let mut answer = self.large.pop_front()?;
            put_answer(&mut message, answer.pieces.pop_front()?);
            self.enqueue(answer);
        }
        Some(message)
    }
}

impl Stream for Outbox {
    type Item = Result<Slices, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        while let Poll::Ready(answer) = self.answers.poll_recv(context) {
            match answer {
                Some(answer) => self.enqueue(answer?),
                None => return Poll::Ready(self.next_message().map(Ok)),
            }
        }
        self.next_message().map_or(Poll::Pending, |message| Poll::Ready(Some(Ok(message))))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt as _;
    use thalweg_proto::internal::broker::v1 as proto;

    use super::*;

    #[tokio::test]
    async fn small_answers_pass_a_backlog_and_large_ones_take_turns() {
        let (answers, queued) = mpsc::unbounded_channel();
        let places = Arc::new(());
        for sizes_kib in [&[100, 101, 102][..], &[200], &[9], &[8], &[1], &[2]] {
            let piece = |kib: &usize| {
                let batches = vec![vec![0; kib << 10].into()];
                let partitions = vec![proto::FetchedPartition { batches, ..Default::default() }];
                proto::FetchResponse { partitions }
            };
            let pieces = sizes_kib.iter().map(piece).collect();
            answers.send(Ok(Answer::new(1, Arc::clone(&places), Ok(pieces)))).unwrap();
        }
        drop(answers);
        let sent_kib: Vec<_> =
            Outbox::new(queued).map(|it| it.unwrap().len() >> 10).collect().await;
        assert_eq!(sent_kib, [9 + 8, 100, 1 + 2, 200, 101, 102]);
    }
}
