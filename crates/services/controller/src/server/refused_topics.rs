//! Topics that were just refused for their configs, and so are not created automatically.
//!
//! MirrorMaker and others write to a topic whether or not they could create it. Their producers would get one with the default replicas
//! and retention, and without compaction, which then loses their records.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use thalweg_proto::internal::controller::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::{ErrorCode, Moment, TopicName};

/// Longer than the ten minutes after which MirrorMaker asks again.
const KEPT_MS: u64 = 15 * 60_000;

const KEPT_MAX: usize = 10_000;

/// Kept in memory, so a new active controller has none.
#[derive(Debug, Clone, Default)]
pub(super) struct RefusedTopics(Arc<Mutex<BTreeMap<TopicName, Moment>>>);

impl RefusedTopics {
    /// Remembers the topics that were refused for their configs, and forgets those that were created.
    pub(super) fn note(&self, results: &[proto::CreatedTopic], now: Moment) {
        let mut refused = self.0.lock();
        refused.retain(|_, at| now.ms_since(*at) < KEPT_MS);
        for result in results {
            let Ok(name) = TopicName::new(&result.name) else { continue };
            match result.error.clone().map(Error::from_detail) {
                None => drop(refused.remove(&name)),
                Some(error) if error.code == ErrorCode::InvalidConfig => {
                    if refused.len() >= KEPT_MAX {
                        continue;
                    }
                    if refused.insert(name, now).is_none() {
                        tracing::warn!(
                            topic = result.name,
                            reason = error.message,
                            "topic refused for its configs; it is not created automatically for now"
                        );
                    }
                }
                Some(_) => {}
            }
        }
    }

    /// The refusal for a topic that must not be created automatically; `None` if it may be created.
    pub(super) fn answer(
        &self,
        topic: &proto::NewTopic,
        now: Moment,
    ) -> Option<proto::CreatedTopic> {
        let name = TopicName::new(&topic.name).ok().filter(|_| topic.automatic)?;
        self.0.lock().get(&name).filter(|at| now.ms_since(**at) < KEPT_MS)?;
        let message = format!(
            "topic {name} is not created automatically, because its creation was just refused for \
             its configs"
        );
        let error = Some(Error::new(ErrorCode::PolicyViolation, message).to_detail());
        Some(proto::CreatedTopic { name: topic.name.clone(), error, ..Default::default() })
    }
}
