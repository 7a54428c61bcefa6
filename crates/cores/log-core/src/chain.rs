//! Conditional appends: the writer states the leader epoch, the log end, and the chain of appends that it expects to continue.
//!
//! Within one leader epoch the log end only grows, so the epoch and the end identify a position. They do not identify the contents: if a
//! batch is lost and another of the same length takes its place, a delayed batch that was sent after the lost one would find the end it
//! expects. So a writer that pipelines its appends also names a chain. One append opens a chain, and any append outside the chain or any
//! change of leader ends it.

use thalweg_types::{LeaderEpoch, Offset};

/// The state that the writer of an append expects the log to be in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Continuation {
    pub leader_epoch: LeaderEpoch,
    pub expected_end: Offset,
    /// The chain that the last append must belong to. `None` accepts any chain, and is for checks only.
    pub chain: Option<u64>,
    /// The append opens the chain, so it may follow any other append.
    pub opens_chain: bool,
}

/// The log is not in the state that the writer expects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ContinuationError {
    #[error("leader epoch {given} is older than the current epoch {current}")]
    FencedEpoch { given: LeaderEpoch, current: LeaderEpoch },
    #[error("leader epoch {given} is newer than this broker's epoch {current}")]
    UnknownEpoch { given: LeaderEpoch, current: LeaderEpoch },
    #[error("the log ends at {end}, not at {expected}")]
    End { expected: Offset, end: Offset },
    #[error("the log end offset matches, but another writer made the last append")]
    Chain,
}

/// The chain of the last append. Only the current leader remembers it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Chain(Option<(LeaderEpoch, u64)>);

impl Chain {
    /// Checks the expectations of an append, or of a check without one, against the log of the leader of `epoch`, which ends at `end`.
    pub fn admit(
        &self,
        continuation: &Continuation,
        epoch: LeaderEpoch,
        end: Offset,
    ) -> Result<(), ContinuationError> {
        let (given, current) = (continuation.leader_epoch, epoch);
        if given < current {
            return Err(ContinuationError::FencedEpoch { given, current });
        }
        if given > current {
            return Err(ContinuationError::UnknownEpoch { given, current });
        }
        let expected = continuation.expected_end;
        if expected != end {
            return Err(ContinuationError::End { expected, end });
        }
        let follows = match continuation.chain {
            Some(number) => continuation.opens_chain || self.0 == Some((epoch, number)),
            None => true,
        };
        if follows { Ok(()) } else { Err(ContinuationError::Chain) }
    }

    /// The leader of `epoch` has appended a batch of this chain, or of none.
    pub fn appended(&mut self, epoch: LeaderEpoch, chain: Option<u64>) {
        self.0 = chain.map(|number| (epoch, number));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn continuation(epoch: i32, end: i64, chain: u64) -> Continuation {
        Continuation {
            leader_epoch: LeaderEpoch(epoch),
            expected_end: Offset(end),
            chain: Some(chain),
            opens_chain: false,
        }
    }

    #[test]
    fn a_chain_goes_on_until_somebody_else_appends_or_leads() {
        let mut chain = Chain::default();
        let admits = |chain: &Chain, asked: Continuation, epoch, end| {
            chain.admit(&asked, LeaderEpoch(epoch), Offset(end))
        };
        let mine = continuation(2, 5, 7);
        assert_eq!(admits(&chain, mine, 2, 5), Err(ContinuationError::Chain));
        assert_eq!(admits(&chain, Continuation { opens_chain: true, ..mine }, 2, 5), Ok(()));
        chain.appended(LeaderEpoch(2), Some(7));
        assert_eq!(admits(&chain, mine, 2, 5), Ok(()));
        let late = ContinuationError::End { expected: Offset(5), end: Offset(6) };
        assert_eq!(admits(&chain, mine, 2, 6), Err(late));
        assert_eq!(admits(&chain, continuation(2, 5, 8), 2, 5), Err(ContinuationError::Chain));
        assert_eq!(admits(&chain, Continuation { chain: None, ..mine }, 2, 5), Ok(()));
        assert!(matches!(admits(&chain, mine, 3, 5), Err(ContinuationError::FencedEpoch { .. })));
        assert!(matches!(admits(&chain, mine, 1, 5), Err(ContinuationError::UnknownEpoch { .. })));
        assert_eq!(admits(&chain, continuation(3, 5, 7), 3, 5), Err(ContinuationError::Chain));
        chain.appended(LeaderEpoch(2), None);
        assert_eq!(admits(&chain, mine, 2, 5), Err(ContinuationError::Chain));
    }
}
