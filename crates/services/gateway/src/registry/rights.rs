//! Rights to subjects. `TOPIC-key` and `TOPIC-value` go by the rules of TOPIC.
//!
//! Other subjects are shared: every user reads them, and a change needs its right on the registry's own topic, as the global settings do.

use thalweg_access::Rights;
use thalweg_metadata_core::SCHEMAS_TOPIC;
use thalweg_metadata_core::access::Mode;
use thalweg_registry_core::{Id, State};
use thalweg_rpc::Error;
use thalweg_types::TopicName;
use thalweg_types::access::{Operation, Right};

pub(super) fn check(rights: Rights<'_>, operation: Operation, subject: &str) -> Result<(), Error> {
    right(operation, subject).map_or(Ok(()), |right| Ok(rights.check(right)?))
}

/// Nothing is reported.
pub(super) fn allows(rights: Rights<'_>, operation: Operation, subject: &str) -> bool {
    rights.mode() != Mode::On || right(operation, subject).is_none_or(|right| rights.allows(right))
}

/// An id needs one subject that the caller may read.
pub(super) fn may_read_id(rights: Rights<'_>, state: &State, id: Id) -> bool {
    state.uses(id).any(|(subject, _)| allows(rights, Operation::Describe, subject))
}

fn right(operation: Operation, subject: &str) -> Option<Right<'_>> {
    let topic = subject.strip_suffix("-value").or_else(|| subject.strip_suffix("-key"));
    match topic.filter(|topic| TopicName::new(topic).is_ok()) {
        None if operation == Operation::Describe => None,
        topic => Some(operation.on_topic(topic.unwrap_or(SCHEMAS_TOPIC))),
    }
}
