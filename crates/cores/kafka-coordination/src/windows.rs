//! The two calls by which leaders and backups load and store share-partitions (*windows* on the wire) at a group's coordinator. No client can make them.

use thalweg_group_core::share::{Request, Response, Store};
use thalweg_kafka_codec::messages::load_window::LoadedBlock;
use thalweg_kafka_codec::messages::store_windows::ChangedWindow;
use thalweg_kafka_codec::messages::{
    LoadWindowRequest, LoadWindowResponse, StoreWindowsRequest, StoreWindowsResponse,
};
use thalweg_share_core::{Block, Changes};
use thalweg_types::{
    ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicIdPartition, Uuid,
};

use crate::share_groups::refusal;
use crate::{Cores, To};

impl<C: Cores> To<'_, C> {
    pub(crate) async fn load_window(self, request: LoadWindowRequest) -> LoadWindowResponse {
        let at = place(request.topic_id, request.partition);
        let load = if request.only_reads {
            Request::Read(at)
        } else {
            let leader_epoch = LeaderEpoch(request.leader_epoch);
            Request::Load { at, leader_epoch, must_exist: request.must_exist }
        };
        match self.ask_share(&request.group_id, load).await {
            Ok(Response::Loaded(head, blocks)) => LoadWindowResponse {
                window_id: head.id,
                frontier: head.frontier.0,
                frontier_epoch: head.frontier_epoch.0,
                blocks: blocks
                    .iter()
                    .map(|(index, block)| LoadedBlock { index: *index, runs: block.encode() })
                    .collect(),
                ..Default::default()
            },
            other => {
                let (error_code, error_message) = refusal(other);
                LoadWindowResponse { error_code, error_message, ..Default::default() }
            }
        }
    }

    pub(crate) async fn store_windows(self, request: StoreWindowsRequest) -> StoreWindowsResponse {
        let refused = |error_code| StoreWindowsResponse { error_code, window_codes: Vec::new() };
        let Some(stores) = request.windows.iter().map(store).collect() else {
            return refused(ErrorCode::InvalidRequest.code());
        };
        match self.ask_share(&request.group_id, Request::Store(stores)).await {
            Ok(Response::Codes(codes)) => StoreWindowsResponse {
                error_code: 0,
                window_codes: codes.iter().map(|it| it.code()).collect(),
            },
            other => refused(refusal(other).0),
        }
    }
}

/// `None` if a block cannot be decoded.
fn store(window: &ChangedWindow) -> Option<Store> {
    let blocks =
        window.blocks.iter().map(|block| Some((block.index, Block::decode(&block.runs).ok()?)));
    let changes =
        Changes { frontier: Offset(window.frontier), blocks: blocks.collect::<Option<_>>()? };
    Some(Store {
        at: place(window.topic_id, window.partition),
        id: window.window_id,
        sequence: window.sequence,
        changes,
    })
}

fn place(topic_id: Uuid, partition: i32) -> TopicIdPartition {
    TopicIdPartition { topic_id: TopicId(topic_id), partition: PartitionIndex(partition) }
}
