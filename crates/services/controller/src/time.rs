//! A controller's part in the cluster's time (W1 to W3). The rules are those of [`Clocks`].
//!
//! The active controller reads the other controllers' clocks from the answers to its Raft heartbeats, and the nodes' clocks from theirs. The
//! same messages carry the result back. Every controller also stores the time now and then, so that a jump during a restart is noticed.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_env::fs::{Fs, read_whole, replace_whole};
use thalweg_env::{Clock as _, ClusterClock, simulation};
use thalweg_metadata_core::config::clock_jump_grace_ms;
use thalweg_metadata_core::{ClockOwner, Clocks, JumpGrace, Policy, TIME_STORED_EVERY_MS};
use thalweg_metadata_feed::Feed;
use thalweg_proto::admin::v1 as admin;
use thalweg_raft::{Leadership, Quorum, QuorumOptions};
use thalweg_types::{ClusterTime, Moment, Timestamp};
use tokio::sync::watch;

/// In the controller's directory: milliseconds since the Unix epoch, in decimal. Without it, a start believes the clocks.
const FILE_NAME: &str = "time";
const FILE_BYTES_MAX: u64 = 64;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long one heartbeat's word counts that a disk is filling.
const FILLING_MS: u64 = 3_000;

#[derive(Debug)]
pub(crate) struct Timekeeper {
    pub(crate) clock: Arc<ClusterClock>,
    clocks: Mutex<Clocks>,
    filling_until: Mutex<Moment>,
    feed: Feed,
    policy: Arc<Policy>,
    fs: Arc<dyn Fs>,
    path: PathBuf,
}

impl Timekeeper {
    pub(crate) fn open(
        options: &QuorumOptions,
        clock: Arc<ClusterClock>,
        feed: Feed,
        policy: Arc<Policy>,
    ) -> Self {
        let (fs, path) = (Arc::clone(&options.fs), options.dir.join(FILE_NAME));
        let clocks = Clocks::new(options.node_id.0.unsigned_abs().into(), stored(&*fs, &path));
        Self {
            clock,
            clocks: clocks.into(),
            filling_until: Mutex::default(),
            feed,
            policy,
            fs,
            path,
        }
    }

    pub(crate) fn note(&self, owner: ClockOwner, clock_ms: Option<i64>) {
        if let Some(ms) = clock_ms {
            self.clocks.lock().note(owner, Timestamp(ms), self.clock.moment());
        }
    }

    pub(crate) fn note_filling_disk(&self) {
        *self.filling_until.lock() = self.clock.moment().saturating_add_ms(FILLING_MS);
    }

    /// Takes over what the active controller says.
    pub(crate) fn follow(&self, time: ClusterTime) {
        let now = self.clock.moment();
        self.clocks.lock().follow(time, now);
        self.clock.follow(time, now);
    }

    /// The cluster's time. The leader of the quorum finds it anew.
    pub(crate) fn agree(&self, quorum: &Quorum) -> Option<ClusterTime> {
        if !leads(quorum) {
            return self.clocks.lock().time(self.clock.moment());
        }
        let (voters, ms) = (quorum.voter_ids(), self.grace_ms());
        let (mut clocks, now) = (self.clocks.lock(), self.clock.moment());
        let grace = JumpGrace { ms, is_disk_filling: now < *self.filling_until.lock() };
        let time = clocks.agree(&voters, self.clock.machine_now(), grace, now)?;
        self.clock.follow(time, now);
        Some(time)
    }

    /// `None` unless this controller leads.
    pub(crate) fn describe(&self, quorum: &Quorum) -> Option<admin::Clocks> {
        let time = self.agree(quorum).filter(|_| leads(quorum))?;
        let image = self.feed.image();
        let describe = |(owner, shown): (ClockOwner, Timestamp)| {
            let (role, id) = match owner {
                ClockOwner::Controller(id) => ("controller".to_owned(), id.cast_signed()),
                ClockOwner::Node(id) => (image.node(id)?.role.to_string(), id.0.into()),
            };
            Some(admin::NodeClock {
                role,
                id,
                ahead_ms: shown.ms_since(time.now),
                wrong: shown.is_far_from(time.now),
            })
        };
        let left_ms = self.grace_ms().saturating_sub(time.jumped_ms);
        Some(admin::Clocks {
            nodes: self.clocks.lock().shown(self.clock.moment()).filter_map(describe).collect(),
            jump_ms: time.jump_ms(),
            grace_left_ms: if time.jump_ms() == 0 { 0 } else { left_ms },
            disk_filling: time.is_disk_filling,
        })
    }

    /// Runs on every controller until `stop` is set.
    pub(crate) async fn run(
        self: Arc<Self>,
        quorum: Weak<Quorum>,
        mut stop: watch::Receiver<bool>,
    ) {
        let (mut stored, mut had_jumped, mut was_pressed) = (None::<Timestamp>, false, false);
        loop {
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => return,
                () = tokio::time::sleep(CHECK_INTERVAL) => {}
            }
            let Some(quorum) = quorum.upgrade() else { return };
            let Some(time) = self.agree(&quorum) else { continue };
            match (std::mem::replace(&mut had_jumped, time.jump_ms() != 0), time.jump_ms()) {
                (true, 0) => tracing::info!("deletions by age follow the clocks again"),
                (true, _) | (false, 0) => {}
                (false, jump_ms) => tracing::warn!(
                    jump_ms,
                    grace_ms = self.grace_ms(),
                    "all clocks have jumped, or the cluster was stopped for long; deletions by age \
                     ignore that time until thalweg.clock.jump.grace.ms has passed"
                ),
            }
            let is_pressed = time.jump_ms() > 0 && time.is_disk_filling;
            if !std::mem::replace(&mut was_pressed, is_pressed) && is_pressed {
                tracing::warn!(
                    "a broker's disk is filling, so retention follows the jump of the clocks at once"
                );
            }
            if self.clock.is_wrong() && leads(&quorum) {
                self.hand_over(&quorum, time.now).await;
            }
            drop(quorum);
            if stored.is_none_or(|it| it.0.abs_diff(time.steady.0) >= TIME_STORED_EVERY_MS) {
                stored = Some(time.steady);
                self.store(time.steady).await;
            }
        }
    }

    async fn hand_over(&self, quorum: &Quorum, now: Timestamp) {
        let is_right = |id: &u64| {
            let clocks = self.clocks.lock();
            let mut shown = clocks.shown(self.clock.moment());
            shown.any(|(owner, shown)| {
                owner == ClockOwner::Controller(*id) && !shown.is_far_from(now)
            })
        };
        // The quorum has no leader for a while if the successor does not answer.
        let members = quorum.describe().members.into_iter();
        let heard = members
            .filter(|it| it.is_voter && it.last_heard.is_some_and(|ago| ago < CHECK_INTERVAL));
        let Some(controller_id) = heard.map(|it| it.member.node_id).find(is_right) else { return };
        tracing::warn!(controller_id, "this controller's clock is wrong; handing over to another");
        if let Err(error) = quorum.transfer_leadership(controller_id).await {
            tracing::warn!(controller_id, %error, "cannot hand over to another controller");
        }
    }

    async fn store(&self, time: Timestamp) {
        let (fs, path) = (Arc::clone(&self.fs), self.path.clone());
        let write = move || {
            // An older time only makes the next start more careful.
            if let Err(error) = replace_whole(&*fs, &path, format!("{time}\n").as_bytes()) {
                tracing::warn!(path = %path.display(), %error, "cannot store the cluster's time");
            }
        };
        if simulation::is_on() { write() } else { drop(tokio::task::spawn_blocking(write).await) }
    }

    fn grace_ms(&self) -> u64 {
        clock_jump_grace_ms(&self.feed.image(), &self.policy.settings)
    }
}

fn leads(quorum: &Quorum) -> bool {
    matches!(*quorum.leadership().borrow(), Leadership::Leading { .. })
}

fn stored(fs: &dyn Fs, path: &Path) -> Option<Timestamp> {
    let bytes = read_whole(fs, path, FILE_BYTES_MAX).ok()??;
    str::from_utf8(&bytes).ok()?.trim().parse().ok().map(Timestamp)
}
