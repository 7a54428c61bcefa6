//! A client's permissions on topics that only a backend knows about.
//!
//! Most requests are checked before a backend sees them. These cannot be: a fetch session holds partitions that the request does not name,
//! a page of topics must skip those that are hidden, and only the backend knows whether a request creates a topic.

use std::fmt::Debug;
use std::sync::Arc;

use thalweg_types::ErrorCode;

use crate::fetch::Topic;

/// Answers for one client.
pub trait TopicRights: Debug + Send + Sync {
    /// The error of the topic's partitions, if the client may not read them.
    fn check_read(&self, topic: &Topic) -> Result<(), ErrorCode>;

    /// For a list of all topics: leaving one out is not a refusal.
    fn may_list(&self, topic: &str) -> bool;

    /// For a topic that the client names.
    fn may_describe(&self, topic: &str) -> bool;

    fn may_create(&self, topic: &str) -> bool;
}

/// [`TopicRights`] within a request. The default permits everything.
#[derive(Debug, Clone, Default)]
pub struct Permit(Option<Arc<dyn TopicRights>>);

impl Permit {
    pub fn new(rights: impl TopicRights + 'static) -> Self {
        Self(Some(Arc::new(rights)))
    }

    /// Checks the partitions of one fetch. It asks once for neighbours of the same topic.
    pub fn read_checker(&self) -> impl FnMut(&Topic) -> Result<(), ErrorCode> {
        let mut last: Option<(Topic, Result<(), ErrorCode>)> = None;
        move |topic| match (&self.0, &last) {
            (None, _) => Ok(()),
            (_, Some((same, result))) if same == topic => *result,
            (Some(rights), _) => last.insert((topic.clone(), rights.check_read(topic))).1,
        }
    }

    pub fn may_list(&self, topic: &str) -> bool {
        self.0.as_ref().is_none_or(|rights| rights.may_list(topic))
    }

    pub fn may_describe(&self, topic: &str) -> bool {
        self.0.as_ref().is_none_or(|rights| rights.may_describe(topic))
    }

    pub fn may_create(&self, topic: &str) -> bool {
        self.0.as_ref().is_none_or(|rights| rights.may_create(topic))
    }
}
