//! Checks of the batches that a leader pushes (B52).
//!
//! The caller checks each batch's bytes: length, checksum and partition. This module checks each batch's offsets and epoch, and that the
//! leader's positions are consistent.

use std::collections::VecDeque;

use thalweg_types::{LeaderEpoch, Moment, Offset};

use super::{Follower, State};
use crate::action::Action;
use crate::message::{BatchSpan, Push};

/// Why a push is refused. None of its batches is accepted, and the stream must be closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PushRefusal {
    #[error("this replica is not following a leader")]
    NotFollowing,
    #[error("the pushed batches are for leader epoch {given}, but the current epoch is {current}")]
    OtherEpoch { given: LeaderEpoch, current: LeaderEpoch },
    #[error("replication session {0} has ended")]
    UnknownSession(u32),
    #[error("the batch's base offset {base_offset} does not match the log end offset {log_end}")]
    NotAtLogEnd { base_offset: Offset, log_end: Offset },
    #[error("invalid batch offsets: base offset {base_offset}, end offset {end_offset}")]
    EmptyBatch { base_offset: Offset, end_offset: Offset },
    #[error("the batch's leader epoch {given} is outside the expected range {last} to {leader}")]
    EpochOutOfRange { given: LeaderEpoch, last: LeaderEpoch, leader: LeaderEpoch },
    #[error("the batch is too large: {size_bytes} bytes, the limit is {size_bytes_max}")]
    Oversized { size_bytes: usize, size_bytes_max: usize },
    #[error(
        "log start {log_start}, high watermark {high_watermark} and log end {log_end} are \
         inconsistent with each other or with the pushed batches"
    )]
    InvalidPositions { log_start: Offset, high_watermark: Offset, log_end: Offset },
}

impl Follower {
    /// Checks a whole push. The caller must append accepted batches at once, and report them as local progress.
    pub(crate) fn handle_push(
        &mut self,
        push: &Push<'_>,
        batch_bytes_max: usize,
        now: Moment,
        actions: &mut VecDeque<Action>,
    ) -> Result<(), PushRefusal> {
        let (given, current) = (push.leader_epoch, self.epoch);
        if given != current {
            return Err(PushRefusal::OtherEpoch { given, current });
        }
        let State::Following(mut following) = self.state else {
            return Err(PushRefusal::NotFollowing);
        };
        if push.session != following.session {
            return Err(PushRefusal::UnknownSession(push.session));
        }
        let (mut log_end, mut last) = (self.ends.log_end, following.accepted_epoch);
        for batch in push.batches {
            self.check_batch(batch, log_end, last, batch_bytes_max)?;
            (log_end, last) = (batch.end_offset, batch.leader_epoch);
        }
        check_positions(push, log_end)?;
        following.accepted_epoch = last;
        following.leader_high_watermark = following.leader_high_watermark.max(push.high_watermark);
        following.leader_log_start = following.leader_log_start.max(push.log_start);
        self.state = State::Following(following);
        self.follow_ends(now, actions);
        Ok(())
    }

    fn check_batch(
        &self,
        batch: &BatchSpan,
        log_end: Offset,
        last: LeaderEpoch,
        size_bytes_max: usize,
    ) -> Result<(), PushRefusal> {
        let BatchSpan { base_offset, end_offset, leader_epoch: given, size_bytes } = *batch;
        if base_offset != log_end {
            return Err(PushRefusal::NotAtLogEnd { base_offset, log_end });
        }
        if end_offset <= base_offset {
            return Err(PushRefusal::EmptyBatch { base_offset, end_offset });
        }
        if given < last || given > self.epoch {
            return Err(PushRefusal::EpochOutOfRange { given, last, leader: self.epoch });
        }
        if size_bytes > size_bytes_max {
            return Err(PushRefusal::Oversized { size_bytes, size_bytes_max });
        }
        Ok(())
    }
}

fn check_positions(push: &Push<'_>, pushed_end: Offset) -> Result<(), PushRefusal> {
    let Push { log_start, high_watermark, log_end, .. } = *push;
    let in_order = Offset::ZERO <= log_start
        && log_start <= high_watermark
        && high_watermark <= log_end
        && pushed_end <= log_end;
    if in_order {
        Ok(())
    } else {
        Err(PushRefusal::InvalidPositions { log_start, high_watermark, log_end })
    }
}
