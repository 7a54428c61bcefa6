//! Tiered storage, backups and restores as messages: their facts, and the requests that change them.

use thalweg_metadata_core::{BackupChange, RemoteLogProposal, Restoration, Restore};
use thalweg_proto::internal::controller::v1::{self as calls, change_backups_request as step};
use thalweg_proto::internal::metadata::v1 as proto;
use thalweg_types::{
    Backup, BackupName, BackupStage, ClusterId, LeaderEpoch, ObjectId, ObjectName, Offset,
    RemoteLog, Timestamp, TopicIdPartition,
};

use super::decode::{invalid, partition_index, topic_id};
use super::{DecodeError, record_from_proto, uuid_from_proto, uuid_to_proto};

pub(super) fn id_to_proto(id: TopicIdPartition) -> proto::ArchiveId {
    proto::ArchiveId { topic_id: uuid_to_proto(id.topic_id.0), partition: id.partition.0 }
}

pub(super) fn id_from_proto(id: &proto::ArchiveId) -> Result<TopicIdPartition, DecodeError> {
    Ok(TopicIdPartition {
        topic_id: topic_id(&id.topic_id)?,
        partition: partition_index(id.partition)?,
    })
}

pub(super) fn remote_log_to_proto(
    id: TopicIdPartition,
    remote_log: &RemoteLog,
) -> proto::ArchiveChanged {
    let name = |ObjectName { epoch, number, random }| proto::ObjectName {
        leader_epoch: epoch.0,
        number,
        random,
    };
    proto::ArchiveChanged {
        id: Some(id_to_proto(id)),
        revision: remote_log.revision,
        start: remote_log.start.0,
        end: remote_log.end.0,
        end_epoch: remote_log.end_epoch.0,
        cleaned_end: remote_log.cleaned_end.0,
        clean_to: remote_log.clean_to.0,
        erased_to: remote_log.erased_to.0,
        rewrite_count: remote_log.rewrite_count,
        bytes: remote_log.bytes,
        manifest: remote_log.manifest.map(|it| name(it.name)),
        manifest_cluster_id: remote_log
            .manifest
            .map(|it| uuid_to_proto(it.cluster.0))
            .unwrap_or_default(),
        settled: Some(name(remote_log.settled)),
    }
}

pub(super) fn remote_log_from_proto(
    fact: &proto::ArchiveChanged,
) -> Result<(TopicIdPartition, RemoteLog), DecodeError> {
    let name = |proto::ObjectName { leader_epoch, number, random }| ObjectName {
        epoch: LeaderEpoch(leader_epoch),
        number,
        random,
    };
    let offset = |field, it: i64| if it < 0 { Err(invalid(field, it)) } else { Ok(Offset(it)) };
    let manifest =
        |it| Ok(ObjectId { cluster: cluster_id(&fact.manifest_cluster_id)?, name: name(it) });
    let remote_log = RemoteLog {
        revision: fact.revision,
        start: offset("start", fact.start)?,
        end: offset("end", fact.end)?,
        end_epoch: LeaderEpoch(fact.end_epoch),
        cleaned_end: offset("cleaned_end", fact.cleaned_end)?,
        clean_to: offset("clean_to", fact.clean_to)?,
        erased_to: offset("erased_to", fact.erased_to)?,
        rewrite_count: fact.rewrite_count,
        bytes: fact.bytes,
        manifest: fact.manifest.map(manifest).transpose()?,
        settled: name(required("settled", fact.settled)?),
    };
    Ok((id_from_proto(required("id", fact.id.as_ref())?)?, remote_log))
}

pub(super) fn backup_to_proto(backup: &Backup) -> proto::Backup {
    let (stored_at, is_complete) = match backup.stage {
        BackupStage::Stored { at, is_complete } => (Some(at.0), is_complete),
        BackupStage::Begun | BackupStage::Uploading => (None, false),
    };
    proto::Backup {
        name: Some(backup_name_to_proto(backup.name)),
        began_at: backup.began_at.0,
        is_uploading: backup.stage == BackupStage::Uploading,
        stored_at,
        is_complete,
    }
}

pub(super) fn backup_from_proto(fact: &proto::Backup) -> Result<Backup, DecodeError> {
    let stage = match fact.stored_at {
        Some(at) => BackupStage::Stored { at: Timestamp(at), is_complete: fact.is_complete },
        None if fact.is_uploading => BackupStage::Uploading,
        None => BackupStage::Begun,
    };
    Ok(Backup { name: backup_name(fact.name)?, began_at: Timestamp(fact.began_at), stage })
}

pub(super) fn restoration_to_proto(it: &Restoration) -> proto::Restoration {
    proto::Restoration {
        source_cluster_id: uuid_to_proto(it.source.0),
        backup: Some(backup_name_to_proto(it.backup)),
        is_finished: it.is_finished,
        is_adopted: it.is_adopted,
    }
}

pub(super) fn restoration_from_proto(
    fact: &proto::Restoration,
) -> Result<Restoration, DecodeError> {
    Ok(Restoration {
        source: cluster_id(&fact.source_cluster_id)?,
        backup: backup_name(fact.backup)?,
        is_finished: fact.is_finished,
        is_adopted: fact.is_adopted,
    })
}

pub fn remote_log_proposal_to_proto(it: &RemoteLogProposal) -> calls::ArchiveProposal {
    let remote_log = Some(remote_log_to_proto(it.id, &it.remote_log));
    calls::ArchiveProposal { leader_epoch: it.leader_epoch.0, archive: remote_log }
}

pub fn remote_log_proposal_from_proto(
    it: &calls::ArchiveProposal,
) -> Result<RemoteLogProposal, DecodeError> {
    let (id, remote_log) = remote_log_from_proto(required("archive", it.archive.as_ref())?)?;
    Ok(RemoteLogProposal { id, leader_epoch: LeaderEpoch(it.leader_epoch), remote_log })
}

pub fn backup_change_to_proto(change: &BackupChange) -> calls::ChangeBackupsRequest {
    use step::Change;
    let change = match *change {
        BackupChange::Begin { random, at } => Change::Begin(step::Begin { random, at: at.0 }),
        BackupChange::Upload(name) => Change::Upload(backup_name_to_proto(name)),
        BackupChange::Store { name, at, is_complete } => Change::Store(step::Store {
            name: Some(backup_name_to_proto(name)),
            at: at.0,
            is_complete,
        }),
        BackupChange::Forget { below } => Change::ForgetBelow(below),
        BackupChange::ForgetRemoteLogs(ref ids) => Change::ForgetArchives(step::Archives {
            ids: ids.iter().copied().map(id_to_proto).collect(),
        }),
        BackupChange::FinishRestore => Change::FinishRestore(step::Step {}),
        BackupChange::Adopt => Change::Adopt(step::Step {}),
    };
    calls::ChangeBackupsRequest { change: Some(change) }
}

pub fn backup_change_from_proto(
    request: calls::ChangeBackupsRequest,
) -> Result<BackupChange, DecodeError> {
    use step::Change;
    Ok(match required("change", request.change)? {
        Change::Begin(it) => BackupChange::Begin { random: it.random, at: Timestamp(it.at) },
        Change::Upload(name) => BackupChange::Upload(backup_name(Some(name))?),
        Change::Store(step::Store { name, at, is_complete }) => {
            BackupChange::Store { name: backup_name(name)?, at: Timestamp(at), is_complete }
        }
        Change::ForgetBelow(below) => BackupChange::Forget { below },
        Change::ForgetArchives(it) => BackupChange::ForgetRemoteLogs(
            it.ids.iter().map(id_from_proto).collect::<Result<_, _>>()?,
        ),
        Change::FinishRestore(_) => BackupChange::FinishRestore,
        Change::Adopt(_) => BackupChange::Adopt,
    })
}

pub fn restore_from_proto(request: calls::RestoreRequest) -> Result<Restore, DecodeError> {
    Ok(Restore {
        source: cluster_id(&request.source_cluster_id)?,
        backup: backup_name(request.backup)?,
        records: request.records.into_iter().map(record_from_proto).collect::<Result<_, _>>()?,
    })
}

pub fn backup_name_to_proto(BackupName { number, random }: BackupName) -> proto::BackupName {
    proto::BackupName { number, random }
}

fn backup_name(name: Option<proto::BackupName>) -> Result<BackupName, DecodeError> {
    required("name", name).map(|proto::BackupName { number, random }| BackupName { number, random })
}

fn cluster_id(bytes: &[u8]) -> Result<ClusterId, DecodeError> {
    uuid_from_proto("cluster_id", bytes).map(ClusterId)
}

fn required<T>(field: &'static str, value: Option<T>) -> Result<T, DecodeError> {
    value.ok_or(DecodeError::Missing { field })
}
