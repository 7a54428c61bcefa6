//! EraseDeleted: every broker clears its disk and its remote logs, and then the backup task gives up the older backups.

use futures_util::future::join_all;
use thalweg_access::Rights;
use thalweg_metadata_core::{Departed, Image, NodeRole};
use thalweg_proto::admin::v1::{self as proto, Remainder};
use thalweg_proto::internal::broker::v1::{EraseBackupsRequest, EraseReplicasRequest};
use thalweg_rpc::Error;
use thalweg_types::access::Operation::Describe;
use thalweg_types::{BackupStage, TopicName};
use tonic::Response;

use super::backups::{audited, backup_broker};
use crate::call::Call;
use crate::rights::keep_visible;

pub(super) async fn erase(
    call: &Call,
    request: proto::EraseDeletedRequest,
) -> Result<proto::EraseDeletedResponse, Error> {
    let image = call.image();
    let stored = || image.backups().filter(|it| matches!(it.stage, BackupStage::Stored { .. }));
    let mut response = proto::EraseDeletedResponse {
        backup_count: stored().count() as u64,
        oldest_began_ms: stored().next().map_or(0, |it| it.began_at.0),
        remainders: out_of_reach(&image, call.rights()?),
    };
    if !request.accept_data_loss {
        return Ok(response);
    }
    let request = EraseReplicasRequest { index: image.position().index.0, topics: request.topics };
    let brokers = image.live_brokers().map(|it| (it.id, call.shared.broker.routed().client(it.id)));
    let brokers = Vec::from_iter(brokers);
    let backup_broker = image.uses_bucket().then(|| backup_broker(call)).transpose()?;
    let work = async move {
        let request = &request;
        let answers = join_all(brokers.into_iter().map(|(id, client)| async move {
            let erased = async { Ok::<_, Error>(client?.erase_replicas(request.clone()).await?) };
            erased.await.map(|it| it.into_inner().remainders).unwrap_or_else(|error| {
                let reason = format!("it did not answer: {error}");
                vec![Remainder { place: format!("broker {id}"), reason, pending: true }]
            })
        }));
        let mut remainders = Vec::new();
        // All brokers of a shared disk see the directories that none of them serves.
        for remainder in answers.await.concat() {
            if !remainders.contains(&remainder) {
                remainders.push(remainder);
            }
        }
        if let Some(mut backup_broker) = backup_broker {
            remainders.extend(
                backup_broker.erase_backups(EraseBackupsRequest {}).await?.into_inner().remainders,
            );
        }
        Ok(Response::new(remainders))
    };
    let detail = format!("giving up {} backups", response.backup_count);
    response.remainders.extend(audited(call, "erase-deleted", detail, work).await?);
    Ok(response)
}

fn out_of_reach(image: &Image, rights: Rights<'_>) -> Vec<Remainder> {
    let may_see = |name: &TopicName| rights.allows(Describe.on_topic(name.as_str()));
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
    let mut trashed = Vec::from_iter(image.trash().map(|(_, it)| &it.name));
    let hides_trashed = keep_visible(&mut trashed, |name| may_see(name));
    let trashed = (trashed.into_iter().map(|name| format!("the deleted topic {name}")))
        .chain(hides_trashed.then(|| "a deleted topic that you may not describe".to_owned()))
        .map(|place| lasting(place, "it can still be restored"));
    let tiered = image.topics().filter(|topic| image.is_tiered(topic.id));
    let leaderless = tiered.filter(|it| it.partitions.values().any(|it| it.leader.is_none()));
    let mut leaderless = Vec::from_iter(leaderless.map(|it| &it.name));
    let hides_leaderless = keep_visible(&mut leaderless, |name| may_see(name));
    let leaderless = (leaderless.into_iter().map(TopicName::as_str))
        .chain(hides_leaderless.then_some("a topic that you may not describe"))
        .map(|name| lasting(format!("the remote logs of {name}"), "a partition has no leader"));
    offline.chain(departed).chain(trashed).chain(leaderless).collect()
}
