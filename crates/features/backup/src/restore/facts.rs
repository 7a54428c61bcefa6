//! Which facts of a backup are committed, and in which order.
//!
//! ACLs come before topics, so that no record is ever readable without them. That cannot lock the operator out: an existing user keeps the
//! password, no admin is removed, and the authorization mode does not change.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_metadata_core::access::SecurityFact;
use thalweg_metadata_core::{ConfigResource, Image, Record, Topic, is_internal_topic};
use thalweg_types::TopicId;

use super::packed;

/// Keeps an entry of the metadata log small. A larger topic has a call of its own.
const FACTS_PER_CALL: usize = 2_000;

/// Facts that are committed together, in the order of their calls.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Unit {
    /// A setting, with its position in the backup.
    Setting(usize),
    /// A user's credentials stay together, because a repeated restore would not add the missing ones.
    User(String),
    Topic(TopicId),
}

/// Splits the facts into calls. There is at least one call, which begins the restore.
pub(super) fn calls(backup: &Image, here: &Image) -> Vec<Vec<Record>> {
    let mut units = BTreeMap::<_, Vec<_>>::new();
    for (index, record) in backup.to_records().into_iter().enumerate() {
        let unit = match &record {
            Record::TopicCreated { topic_id, .. }
            | Record::PartitionRegistered { topic_id, .. }
            | Record::ConfigSet { resource: ConfigResource::Topic(topic_id), .. } => {
                Unit::Topic(*topic_id)
            }
            Record::RemoteLogChanged { id, .. } => Unit::Topic(id.topic_id),
            Record::Security(SecurityFact::CredentialSet { user, .. }) => Unit::User(user.clone()),
            Record::Security(SecurityFact::ModeSet(_) | SecurityFact::VoidPassesSet { .. })
            | Record::ConfigSet { resource: ConfigResource::Broker(_), .. } => continue,
            Record::Security(_)
            | Record::ConfigSet { .. }
            | Record::ProducerIdsAllocated { .. } => Unit::Setting(index),
            _ => continue,
        };
        units.entry(unit).or_default().push(record);
    }
    units.retain(|unit, _| match unit {
        Unit::Setting(_) => true,
        Unit::User(user) => !here.has_user(user),
        Unit::Topic(id) => backup.topic_by_id(*id).is_some_and(|it| !is_internal_topic(&it.name)),
    });
    let calls = packed(units.into_values().collect(), FACTS_PER_CALL, Vec::len);
    let calls: Vec<_> = calls.into_iter().map(|units| units.concat()).collect();
    if calls.is_empty() { vec![Vec::new()] } else { calls }
}

/// The names of the backup's topics that were restored here and then deleted. Until the restore is finished, a missing topic may simply not
/// be restored yet.
pub(super) fn deleted_here(backup: &Image, here: &Image, is_finished: bool) -> Vec<String> {
    let known = BTreeSet::from_iter(here.remote_logs().map(|(id, _)| id.topic_id));
    let was_here = |id| is_finished || here.stored_topic(id).is_some() || known.contains(&id);
    let deleted = topics(backup).filter(|it| here.topic_by_id(it.id).is_none() && was_here(it.id));
    deleted.map(|topic| topic.name.to_string()).collect()
}

/// The topics that Thalweg does not write itself.
pub(super) fn topics(image: &Image) -> impl Iterator<Item = &Topic> {
    image.topics().map(|topic| &**topic).filter(|topic| !is_internal_topic(&topic.name))
}
