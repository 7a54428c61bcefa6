//! Starts on real files whose log and state do not match.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tempfile::TempDir;
use thalweg_env::fs::RealFs;
use thalweg_types::{DirId, NodeId, Uuid};

use super::*;
use crate::machine::{CorruptState, KvChange, Position};
use crate::quorum::Quorum;

const PAUSE: Duration = Duration::from_millis(10);

/// Stores one key for each entry with facts, and counts them.
#[derive(Clone, Default)]
struct Counter(Arc<AtomicUsize>);

impl StateMachine for Counter {
    fn load(&mut self, entries: Entries) -> Result<(), CorruptState> {
        self.0.store(entries.len(), Ordering::SeqCst);
        Ok(())
    }

    fn apply(&mut self, _: Position, _: &[Bytes]) -> Vec<KvChange> {
        let key = self.0.fetch_add(1, Ordering::SeqCst).to_string().into();
        vec![KvChange::Put { key, value: Bytes::new() }]
    }
}

/// The directory of a quorum of one.
struct Member(TempDir);

impl Member {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    async fn start(&self) -> Result<(Quorum, usize), StartError> {
        let mut options = QuorumOptions::new(self.0.path(), Arc::new(RealFs), NodeId(1));
        options.new_dir_id = DirId(Uuid::from_bytes([1; 16]));
        (options.snapshot_after_entries, options.entries_kept) = (20, 0);
        let counter = Counter::default();
        loop {
            match Quorum::start(options.clone(), counter.clone()).await {
                // After a refusal, the log's thread holds the lock until it has ended.
                Err(StartError::InUse { .. }) => tokio::time::sleep(PAUSE).await,
                started => return Ok((started?, counter.0.load(Ordering::SeqCst))),
            }
        }
    }

    /// Starts and stops, and returns how many proposals it found.
    async fn found(&self) -> Result<usize, StartError> {
        let (quorum, found) = self.start().await?;
        quorum.shutdown().await;
        Ok(found)
    }

    /// Within one term, makes `kept` proposals and then three more. The log is put back to where it was before those three.
    async fn lose_the_last_entries(&self, kept: usize) {
        let (quorum, _) = self.start().await.unwrap();
        propose(&quorum, kept).await;
        // After twenty entries a snapshot is taken, and the log is purged in the background.
        while kept > 20 && quorum.engine.log().log_id_at(0).is_some() {
            tokio::time::sleep(PAUSE).await;
        }
        let log = fs::read(self.log()).unwrap();
        propose(&quorum, 3).await;
        quorum.shutdown().await;
        fs::write(self.log(), log).unwrap();
    }

    fn log(&self) -> PathBuf {
        self.path("log/00000000000000000000.log")
    }

    /// Rewrites what the state says of the log. Zero is what release 0.5.0 left.
    fn say_flushed(&self, flushed_end: u64) {
        let opened = kv::open(KvKind::Sled, &RealFs, &self.path("state"));
        let (mut kv, _) = opened.and_then(GuardedKv::load).unwrap();
        kv.set_flushed_end(flushed_end);
        kv.write(&[], kv.applied().clone()).and_then(|()| kv.flush()).unwrap();
    }

    async fn expect_lost(&self, cause: &str) {
        // A refusal changes nothing, so the second start is refused too.
        for _ in 0..2 {
            let refused = self.found().await.unwrap_err();
            let is_named = refused.to_string().contains(cause);
            assert!(matches!(refused, StartError::LogLost { .. }) && is_named, "{refused}");
        }
    }
}

async fn propose(quorum: &Quorum, count: usize) {
    for _ in 0..count {
        quorum.propose(vec![Bytes::new()]).await.unwrap();
    }
}

#[tokio::test]
async fn a_state_ahead_of_what_the_log_had_flushed_is_rebuilt() {
    // The membership, the leader's first entry and five proposals.
    for flushed_end in [7, 0] {
        let member = Member::new();
        member.lose_the_last_entries(5).await;
        member.say_flushed(flushed_end);

        assert_eq!(member.found().await.unwrap(), 5);
        assert_eq!(member.found().await.unwrap(), 5);
    }
}

#[tokio::test]
async fn a_log_that_has_lost_flushed_entries_is_refused() {
    let member = Member::new();
    member.lose_the_last_entries(5).await;

    member.expect_lost("ends at index 6, although it had flushed index 9").await;
    member.say_flushed(8);
    member.expect_lost("although it had flushed index 7").await;
}

#[tokio::test]
async fn a_log_of_an_earlier_term_is_refused_also_beside_a_state_of_release_0_5_0() {
    let member = Member::new();
    member.found().await.unwrap();
    let log = fs::read(member.log()).unwrap();
    member.found().await.unwrap();
    fs::write(member.log(), log).unwrap();
    member.say_flushed(0);

    member.expect_lost("has no vote of term").await;
}

#[tokio::test]
async fn a_longer_log_of_another_history_is_refused() {
    let (member, other) = (Member::new(), Member::new());
    let (quorum, _) = member.start().await.unwrap();
    propose(&quorum, 1).await;
    quorum.shutdown().await;
    for _ in 0..3 {
        other.found().await.unwrap();
    }
    fs::copy(other.log(), member.log()).unwrap();

    member.expect_lost("has another entry at index 2").await;
}

#[tokio::test]
async fn a_state_ahead_of_the_log_is_kept_if_nothing_can_rebuild_it() {
    let member = Member::new();
    member.lose_the_last_entries(25).await;
    member.say_flushed(0);
    fs::remove_dir_all(member.path("snapshots")).unwrap();

    assert_eq!(member.found().await.unwrap(), 28);
    fs::remove_dir_all(member.path("state")).unwrap();
    assert_eq!(member.found().await.unwrap(), 28, "a new snapshot has it all");
}

#[tokio::test]
async fn a_state_that_cannot_be_opened_is_rebuilt() {
    let member = Member::new();
    let (quorum, _) = member.start().await.unwrap();
    propose(&quorum, 5).await;
    quorum.shutdown().await;

    fs::remove_file(member.path("state/db")).unwrap();
    fs::create_dir(member.path("state/db")).unwrap();
    assert_eq!(member.found().await.unwrap(), 5, "a folder is in place of its file");
    for _ in 0..2 {
        fs::remove_dir_all(member.path("state")).unwrap();
        fs::write(member.path("state"), "a file").unwrap();
        assert_eq!(member.found().await.unwrap(), 5, "a file is in place of its folder");
    }
}
