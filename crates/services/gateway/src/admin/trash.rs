//! Deleted topics that can still be restored. Permissions are checked against the name that the topic had.

use thalweg_access::{NamedTopic, Refusal, Rights};
use thalweg_metadata_core::{Image, Topic, Trashed};
use thalweg_proto::admin::v1 as proto;
use thalweg_rpc::Error;
use thalweg_types::access::Operation::{Delete, Describe, Read};
use thalweg_types::{ErrorCode, TopicId};

use super::page::Page;
use crate::call::Call;
use crate::convert;
use crate::rights::keep_visible;

pub(super) async fn list(
    call: &Call,
    request: proto::ListDeletedTopicsRequest,
) -> Result<proto::ListDeletedTopicsResponse, Error> {
    let (image, rights) = (call.image(), call.rights()?);
    let page = Page::new(request.page_size, request.page_token)?;
    let mut all: Vec<_> = image.trash().map(|(topic, trashed)| listing(topic, trashed)).collect();
    let filtered = keep_visible(&mut all, |it| rights.allows(Describe.on_topic(&it.name)));
    // Topic ids sort differently as text than as bytes.
    all.sort_unstable_by(|one, other| one.topic_id.cmp(&other.topic_id));
    let (topics, next_page_token) = page.cut(all, |topic| &topic.topic_id);
    Ok(proto::ListDeletedTopicsResponse { topics, next_page_token, filtered: Some(filtered) })
}

fn listing(topic: &Topic, trashed: &Trashed) -> proto::RestorableTopic {
    proto::RestorableTopic {
        name: trashed.name.to_string(),
        topic_id: topic.id.to_string(),
        partition_count: topic.partition_count().unsigned_abs(),
        replication_factor: topic.replication_factor().unsigned_abs().into(),
        deleted_at_ms: trashed.at.0,
    }
}

pub(super) async fn restore(
    call: &Call,
    request: proto::RestoreTopicRequest,
) -> Result<proto::RestoreTopicResponse, Error> {
    let proto::RestoreTopicRequest { name: old, topic_id, new_name } = request;
    let name = if new_name.is_empty() { old.clone() } else { new_name };
    convert::topic_name(&old)?;
    convert::topic_name(&name)?;
    let wanted = (!topic_id.is_empty()).then(|| convert::topic_id(&topic_id)).transpose()?;
    let rights = call.rights()?;
    // Under a new name, other ACLs apply to its records. So the caller must have been able to read them.
    rights.check(Read.on_topic(&old))?;
    rights.check(Delete.on_topic(&old))?;
    rights.check_creation(&name)?;
    let id = call.shared.feed.with_image(|image| find(image, &old, wanted))?;
    let changing = call.changing([NamedTopic::Name(&name)])?;
    let index = call.controller().restore_topic(id, name.clone()).await?;
    call.see(index).await;
    changing.finish();
    Ok(proto::RestoreTopicResponse { name, topic_id: id.to_string() })
}

fn find(image: &Image, name: &str, wanted: Option<TopicId>) -> Result<TopicId, Error> {
    let found = image.trashed_as(name).into_iter().find(|id| wanted.is_none_or(|it| it == *id));
    found.ok_or_else(|| {
        let with_id = wanted.map(|id| format!(" with the id {id}")).unwrap_or_default();
        let message = format!(
            "there is no deleted topic {name}{with_id}: a deleted topic is erased after \
             thalweg.delete.grace.ms, when a disk runs low, or when the deleted topics have too \
             many partitions. `thalweg topic list --deleted` shows what can be restored"
        );
        Error::new(ErrorCode::UnknownTopicOrPartition, message).not_applied()
    })
}

/// Checks the Delete permission on a topic that may be deleted already. If the caller may not describe it, its id is treated as unknown.
pub(super) fn check_deletion(
    image: &Image,
    rights: Rights<'_>,
    id: TopicId,
) -> Result<(), Refusal> {
    let name = image.trashed(id).map(|trashed| trashed.name.as_str());
    match name.filter(|name| rights.allows(Describe.on_topic(name))) {
        Some(name) => rights.check(Delete.on_topic(name)),
        None => rights.check_topic_id(Delete, id),
    }
}
