//! Lets small look-ups in one topic share a call to each leader.
//!
//! A caller that finds no call under way makes one at once. The others gather, and the first of them makes the next for all. Nobody joins a
//! call that has begun, because it might miss a write that was acknowledged since (KEY1).

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_rpc::Error;
use thalweg_types::TopicName;
use tokio::sync::oneshot;

use super::{Found, KeysCall};

/// A caller with more goes alone.
const KEYS_MAX: usize = 8;
const KEY_BYTES_MAX: usize = 256;
const CALLERS_MAX: usize = 1_000;

/// By topic, and by whether records are wanted.
#[derive(Debug, Default)]
pub(in crate::brokers) struct Crowds(Mutex<HashMap<(TopicName, bool), Weak<Crowd>>>);

#[derive(Default)]
struct Crowd {
    waiting: Mutex<Vec<Caller>>,
    turn: tokio::sync::Mutex<()>,
}

struct Caller {
    keys: Vec<Bytes>,
    answer: oneshot::Sender<Result<Found, Error>>,
}

impl Crowds {
    /// `None` if the caller must ask by itself, also because the one who asked for it has given up.
    pub(super) async fn ask<F: Future<Output = Result<Found, Error>>>(
        &self,
        call: &KeysCall,
        find: impl Fn(KeysCall) -> F,
    ) -> Option<Result<Found, Error>> {
        let is_small =
            call.keys.len() <= KEYS_MAX && call.keys.iter().all(|it| it.len() <= KEY_BYTES_MAX);
        if !is_small || !call.partitions.is_empty() {
            return None;
        }
        let (crowd, (answer, mut answered)) = (self.of(call), oneshot::channel());
        crowd.waiting.lock().push(Caller { keys: call.keys.clone(), answer });
        loop {
            let _turn = tokio::select! {
                biased;
                answer = &mut answered => return answer.ok(),
                turn = crowd.turn.lock() => turn,
            };
            let callers = crowd.next_callers();
            let keys = callers.iter().flat_map(|it| it.keys.iter().cloned()).collect();
            let all = KeysCall { topic: call.topic.clone(), partitions: Vec::new(), keys, ..*call };
            let mut found = find(all).await.map(Vec::into_iter);
            for Caller { keys, answer } in callers {
                let own = found.as_mut().map(|found| found.take(keys.len()).collect());
                // A caller may have gone.
                let _ = answer.send(own.map_err(|error| error.clone()));
            }
        }
    }

    fn of(&self, call: &KeysCall) -> Arc<Crowd> {
        let (mut crowds, name) = (self.0.lock(), (call.topic.clone(), call.with_records));
        crowds.get(&name).and_then(Weak::upgrade).unwrap_or_else(|| {
            let crowd = Arc::default();
            crowds.retain(|_, it| it.strong_count() > 0);
            crowds.insert(name, Arc::downgrade(&crowd));
            crowd
        })
    }
}

impl Crowd {
    fn next_callers(&self) -> Vec<Caller> {
        let mut waiting = self.waiting.lock();
        waiting.retain(|it| !it.answer.is_closed());
        let count = waiting.len().min(CALLERS_MAX);
        waiting.drain(..count).collect()
    }
}
