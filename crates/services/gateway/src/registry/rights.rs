//! Permissions on subjects. The ACLs of TOPIC apply to `TOPIC-key` and `TOPIC-value`.
//!
//! Other subjects are shared: every user may read them. A change needs permission on the registry's own topic, as the global settings do.

use std::collections::BTreeSet;

use thalweg_access::Rights;
use thalweg_metadata_core::SCHEMAS_TOPIC;
use thalweg_metadata_core::access::Mode;
use thalweg_registry_core::{Deleted, Id, Refusal, State};
use thalweg_rpc::Error;
use thalweg_types::TopicName;
use thalweg_types::access::{Operation, Right};

pub(super) fn check(rights: Rights<'_>, operation: Operation, subject: &str) -> Result<(), Error> {
    right(operation, subject).map_or(Ok(()), |right| Ok(rights.check(right)?))
}

/// Like `check`, but does not report a denial.
pub(super) fn allows(rights: Rights<'_>, operation: Operation, subject: &str) -> bool {
    rights.mode() != Mode::On || right(operation, subject).is_none_or(|right| rights.allows(right))
}

/// Whether a list of all subjects would omit one. A request's prefix must not count, or a client could spell out a hidden name.
pub(super) fn hides_subject(rights: Rights<'_>, state: &State, deleted: Deleted) -> bool {
    rights.mode() == Mode::On
        && state.subjects("", deleted).any(|name| !allows(rights, Operation::Describe, name))
}

/// A caller may read an id if it may read at least one subject that uses it.
pub(super) fn may_read_id(rights: Rights<'_>, state: &State, id: Id) -> bool {
    state.uses(id).any(|(subject, _)| allows(rights, Operation::Describe, subject))
}

/// Decoding, encoding and comparing reveal the fields of referenced schemas. The readers of a topic need those fields, but a shared subject
/// must not reveal them to everybody.
pub(super) fn check_references(rights: Rights<'_>, state: &State, id: Id) -> Result<(), Refusal> {
    let (mut pending, mut seen) = (vec![id], BTreeSet::from([id]));
    while let Some(next) = pending.pop().filter(|_| rights.mode() == Mode::On) {
        if !may_read_id(rights, state, next) {
            let why = format!("schema {id} refers to a subject that you may not read");
            return Err(Refusal::InvalidSchema(why));
        }
        let mut of_topics =
            state.uses(next).filter_map(|(name, _)| right(Operation::Describe, name));
        if !of_topics.any(|right| rights.allows(right)) {
            let references = state.schema(next).into_iter().flat_map(|it| &it.references);
            pending.extend(references.map(|it| it.id).filter(|id| seen.insert(*id)));
        }
    }
    Ok(())
}

fn right(operation: Operation, subject: &str) -> Option<Right<'_>> {
    let topic = subject.strip_suffix("-value").or_else(|| subject.strip_suffix("-key"));
    match topic.filter(|topic| TopicName::new(topic).is_ok()) {
        None if operation == Operation::Describe => None,
        topic => Some(operation.on_topic(topic.unwrap_or(SCHEMAS_TOPIC))),
    }
}
