//! What the cluster would refuse a redrive. A dry run writes nothing, so it has to ask.

use thalweg_proto::mirror::v1::{DescribeMirrorsRequest, State};
use thalweg_queue_admin::Sent;
use thalweg_record::HEADER_BYTES;
use thalweg_types::access::Operation::{Describe, DescribeConfigs, Read, Write};
use thalweg_types::{TopicName, progress_group};

use crate::client::{Failure, Server};
use crate::commands::config;

pub(super) async fn check(server: &Server, group: &str, sent: &Sent) -> Result<(), Failure> {
    let progress = progress_group(group);
    server.check_right(Write.on_transactional_id(&progress)).await?;
    if sent.record_count > 0 {
        server.check_right(Read.on_group(&progress)).await?;
    }
    for name in sent.topics.iter().filter_map(|it| it.parse::<TopicName>().ok()) {
        server.check_right(Write.on_topic(name.as_str())).await?;
        if let Some(why) = obstacle(server, &name, sent).await? {
            return Err(Failure::Incomplete(format!("topic {name} {why}")));
        }
    }
    Ok(())
}

/// A redrive needs no permission to see mirrors or configs, so these are checked only for a caller who may.
async fn obstacle(
    server: &Server,
    name: &TopicName,
    sent: &Sent,
) -> Result<Option<String>, Failure> {
    if server.describe_topic(name.as_str()).await?.internal {
        return Ok(Some("is internal, so no client may write to it".to_owned()));
    }
    if server.refusal(Describe.on_cluster()).await?.is_none() {
        let described = server.mirror().describe_mirrors(DescribeMirrorsRequest {}).await;
        let mut mirrors = server.answer(described)?.topics.into_iter();
        let link = mirrors.find(|it| it.name == name.as_str()).and_then(|it| it.link);
        if link.is_some_and(|it| it.state() != State::Promoted) {
            return Ok(Some("is a mirror topic, and read-only until it is promoted".to_owned()));
        }
    }
    // The sizes and keys are not known for each topic, and a record has fitted its own topic before.
    if sent.topics.len() > 1
        || server.refusal(DescribeConfigs.on_topic(name.as_str())).await?.is_some()
    {
        return Ok(None);
    }
    let configs = config::of_topic(server, name).await?;
    if sent.has_keyless_record && config::is_compacted(&configs) {
        return Ok(Some("is compacted, so each record needs a key".to_owned()));
    }
    let (limit, bytes) = (configs.get("max.message.bytes"), sent.record_bytes_max);
    let exceeded = limit.and_then(|it| it.parse().ok()).filter(|it| HEADER_BYTES + bytes > *it);
    Ok(exceeded.map(|limit: usize| {
        format!("has a max.message.bytes of {limit}, which a record of {bytes} bytes does not fit")
    }))
}
