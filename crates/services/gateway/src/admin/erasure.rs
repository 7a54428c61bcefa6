//! EraseDeleted: every broker clears its disk and its remote logs, and then the backup task gives up the older backups.

use futures_util::future::join_all;
use thalweg_metadata_core::{Departed, Image, NodeRole};
use thalweg_proto::admin::v1::{self as proto, Remainder};
use thalweg_proto::internal::broker::v1::{EraseBackupsRequest, EraseReplicasRequest};
use thalweg_rpc::{CallContext, Error};
use thalweg_types::BackupStage;
use tonic::Response;

use super::backups::{audited, backup_broker};
use crate::shared::Shared;

pub(super) async fn erase(
    shared: &Shared,
    request: proto::EraseDeletedRequest,
    context: &CallContext,
) -> Result<proto::EraseDeletedResponse, Error> {
    let image = shared.feed.image();
    let stored = || image.backups().filter(|it| matches!(it.stage, BackupStage::Stored { .. }));
    let mut response = proto::EraseDeletedResponse {
        backup_count: stored().count() as u64,
        oldest_began_ms: stored().next().map_or(0, |it| it.began_at.0),
        remainders: out_of_reach(&image),
    };
    if !request.accept_data_loss {
        return Ok(response);
    }
    let request = EraseReplicasRequest { index: image.position().index.0 };
    let brokers = image.live_brokers().map(|it| (it.id, shared.broker.routed().client(it.id)));
    let brokers = Vec::from_iter(brokers);
    let backup_broker = image.uses_bucket().then(|| backup_broker(shared)).transpose()?;
    let work = async move {
        let answers = join_all(brokers.into_iter().map(|(id, client)| async move {
            let erased =
                async { Ok::<_, Error>(client?.erase_replicas(request).await?.into_inner()) };
            erased.await.map(|it| it.remainders).unwrap_or_else(|error| {
                let reason = format!("it did not answer: {error}");
                vec![Remainder { place: format!("broker {id}"), reason, pending: true }]
            })
        }));
        let mut remainders = answers.await.concat();
        if let Some(mut backup_broker) = backup_broker {
            remainders.extend(
                backup_broker.erase_backups(EraseBackupsRequest {}).await?.into_inner().remainders,
            );
        }
        Ok(Response::new(remainders))
    };
    let detail = format!("giving up {} backups", response.backup_count);
    response.remainders.extend(audited(shared, context, "erase-deleted", detail, work).await?);
    Ok(response)
}

fn out_of_reach(image: &Image) -> Vec<Remainder> {
    let lasting =
        |place, reason: &str| Remainder { place, reason: reason.to_owned(), pending: false };
    let offline = image.nodes().filter(|it| it.role == NodeRole::Broker && !it.is_live());
    let offline = offline.map(|it| lasting(format!("broker {}", it.id), "it is offline"));
    let departed = image.departed_brokers().map(|Departed { id, address }| {
        let reason = format!(
            "it has left the cluster, and its disk may still hold records. Start it again, or wipe \
             the disk and run `thalweg cluster unregister-broker {id} --disk-gone`"
        );
        lasting(format!("broker {id} (last at {address})"), &reason)
    });
    let trashed = image.trash().map(|(_, it)| {
        lasting(format!("the deleted topic {}", it.name), "it can still be restored")
    });
    let tiered = image.topics().filter(|topic| image.is_tiered(topic.id));
    let leaderless = tiered.filter(|it| it.partitions.values().any(|it| it.leader.is_none()));
    let leaderless = leaderless
        .map(|it| lasting(format!("the remote logs of {}", it.name), "a partition has no leader"));
    offline.chain(departed).chain(trashed).chain(leaderless).collect()
}
