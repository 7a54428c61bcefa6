//! Which response belongs to a request, and how both are framed.

use bytes::BytesMut;
use thalweg_kafka_codec::messages::{self, RequestHeader, ResponseHeader};
use thalweg_kafka_codec::{
    ApiKey, DecodeError, EncodeError, KafkaString, Message, Reader, Segments, Writer,
};
use thalweg_types::Outcome;

use crate::{Error, ErrorKind, Operation};

/// A request.
pub trait Call: Message + Send + 'static {
    /// Its response.
    type Response: Message + Send + 'static;
    /// Its number in the protocol.
    const KEY: ApiKey = Self::API_KEY.expect("every request has a key");
    /// The operation that errors of this call report.
    const OPERATION: Operation;

    /// How long the server wants no further request on the connection (KIP-219).
    fn throttle_ms(_response: &Self::Response) -> i32 {
        0
    }
}

macro_rules! calls {
    ($($request:ident => $response:ident, $operation:ident $(, $throttle:ident)?;)+) => {$(
        impl Call for messages::$request {
            type Response = messages::$response;
            const OPERATION: Operation = Operation::$operation;

            $(fn throttle_ms(response: &Self::Response) -> i32 {
                response.$throttle
            })?
        }
    )+};
}

calls! {
    InitProducerIdRequest => InitProducerIdResponse, Produce, throttle_time_ms;
    ProduceRequest => ProduceResponse, Produce, throttle_time_ms;
    AddOffsetsToTxnRequest => AddOffsetsToTxnResponse, Transaction, throttle_time_ms;
    AddPartitionsToTxnRequest => AddPartitionsToTxnResponse, Transaction, throttle_time_ms;
    EndTxnRequest => EndTxnResponse, Transaction, throttle_time_ms;
    TxnOffsetCommitRequest => TxnOffsetCommitResponse, Transaction, throttle_time_ms;
    FindCoordinatorRequest => FindCoordinatorResponse, Metadata, throttle_time_ms;
    MetadataRequest => MetadataResponse, Metadata, throttle_time_ms;
    FetchRequest => FetchResponse, Fetch, throttle_time_ms;
    ShareFetchRequest => ShareFetchResponse, Fetch, throttle_time_ms;
    ShareAcknowledgeRequest => ShareAcknowledgeResponse, Commit, throttle_time_ms;
    ShareGroupHeartbeatRequest => ShareGroupHeartbeatResponse, Group, throttle_time_ms;
    ListOffsetsRequest => ListOffsetsResponse, Offsets, throttle_time_ms;
    OffsetFetchRequest => OffsetFetchResponse, Offsets, throttle_time_ms;
    OffsetForLeaderEpochRequest => OffsetForLeaderEpochResponse, Offsets, throttle_time_ms;
    OffsetCommitRequest => OffsetCommitResponse, Commit, throttle_time_ms;
    ConsumerGroupHeartbeatRequest => ConsumerGroupHeartbeatResponse, Group, throttle_time_ms;
    HeartbeatRequest => HeartbeatResponse, Group, throttle_time_ms;
    JoinGroupRequest => JoinGroupResponse, Group, throttle_time_ms;
    LeaveGroupRequest => LeaveGroupResponse, Group, throttle_time_ms;
    SyncGroupRequest => SyncGroupResponse, Group, throttle_time_ms;
    ApiVersionsRequest => ApiVersionsResponse, Connect, throttle_time_ms;
    SaslAuthenticateRequest => SaslAuthenticateResponse, Connect;
    SaslHandshakeRequest => SaslHandshakeResponse, Connect;
    AlterClientQuotasRequest => AlterClientQuotasResponse, Admin, throttle_time_ms;
    AlterConfigsRequest => AlterConfigsResponse, Admin, throttle_time_ms;
    AlterPartitionReassignmentsRequest => AlterPartitionReassignmentsResponse, Admin, throttle_time_ms;
    AlterReplicaLogDirsRequest => AlterReplicaLogDirsResponse, Admin, throttle_time_ms;
    AlterShareGroupOffsetsRequest => AlterShareGroupOffsetsResponse, Admin, throttle_time_ms;
    AlterUserScramCredentialsRequest => AlterUserScramCredentialsResponse, Admin, throttle_time_ms;
    ConsumerGroupDescribeRequest => ConsumerGroupDescribeResponse, Admin, throttle_time_ms;
    CreateAclsRequest => CreateAclsResponse, Admin, throttle_time_ms;
    CreatePartitionsRequest => CreatePartitionsResponse, Admin, throttle_time_ms;
    CreateTopicsRequest => CreateTopicsResponse, Admin, throttle_time_ms;
    DeleteAclsRequest => DeleteAclsResponse, Admin, throttle_time_ms;
    DeleteGroupsRequest => DeleteGroupsResponse, Admin, throttle_time_ms;
    DeleteRecordsRequest => DeleteRecordsResponse, Admin, throttle_time_ms;
    DeleteShareGroupOffsetsRequest => DeleteShareGroupOffsetsResponse, Admin, throttle_time_ms;
    DeleteTopicsRequest => DeleteTopicsResponse, Admin, throttle_time_ms;
    DescribeAclsRequest => DescribeAclsResponse, Admin, throttle_time_ms;
    DescribeClientQuotasRequest => DescribeClientQuotasResponse, Admin, throttle_time_ms;
    DescribeClusterRequest => DescribeClusterResponse, Admin, throttle_time_ms;
    DescribeConfigsRequest => DescribeConfigsResponse, Admin, throttle_time_ms;
    DescribeGroupsRequest => DescribeGroupsResponse, Admin, throttle_time_ms;
    DescribeLogDirsRequest => DescribeLogDirsResponse, Admin, throttle_time_ms;
    DescribeProducersRequest => DescribeProducersResponse, Admin, throttle_time_ms;
    DescribeQuorumRequest => DescribeQuorumResponse, Admin;
    DescribeShareGroupOffsetsRequest => DescribeShareGroupOffsetsResponse, Admin, throttle_time_ms;
    DescribeTopicPartitionsRequest => DescribeTopicPartitionsResponse, Admin, throttle_time_ms;
    DescribeTransactionsRequest => DescribeTransactionsResponse, Admin, throttle_time_ms;
    DescribeUserScramCredentialsRequest => DescribeUserScramCredentialsResponse, Admin, throttle_time_ms;
    ElectLeadersRequest => ElectLeadersResponse, Admin, throttle_time_ms;
    IncrementalAlterConfigsRequest => IncrementalAlterConfigsResponse, Admin, throttle_time_ms;
    ListConfigResourcesRequest => ListConfigResourcesResponse, Admin, throttle_time_ms;
    ListGroupsRequest => ListGroupsResponse, Admin, throttle_time_ms;
    ListPartitionReassignmentsRequest => ListPartitionReassignmentsResponse, Admin, throttle_time_ms;
    ListTransactionsRequest => ListTransactionsResponse, Admin, throttle_time_ms;
    OffsetDeleteRequest => OffsetDeleteResponse, Admin, throttle_time_ms;
    ShareGroupDescribeRequest => ShareGroupDescribeResponse, Admin, throttle_time_ms;
    UnregisterBrokerRequest => UnregisterBrokerResponse, Admin, throttle_time_ms;
    UpdateFeaturesRequest => UpdateFeaturesResponse, Admin, throttle_time_ms;
    WriteTxnMarkersRequest => WriteTxnMarkersResponse, Admin;
}

/// A frame with the header of `R` and what `body` writes.
pub(super) fn encode<R: Call>(
    version: i16,
    correlation_id: i32,
    client_id: &KafkaString,
    body: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
) -> Result<Segments, Error> {
    let header = RequestHeader {
        request_api_key: R::KEY as i16,
        request_api_version: version,
        correlation_id,
        client_id: Some(client_id.clone()),
    };
    let header_version = if version >= R::KEY.request_flexible_from() { 2 } else { 1 };
    let mut writer = Writer::frame();
    header
        .encode(header_version, &mut writer)
        .and_then(|()| body(&mut writer))
        .and_then(|()| writer.finish_frame())
        .map_err(|error| {
            let kind = match error {
                EncodeError::TooLong(_) => ErrorKind::InvalidArgument,
                _ => ErrorKind::Unsupported,
            };
            let message = format!("cannot encode {} version {version}", R::KEY.name());
            Error::new(R::OPERATION, kind, message).caused_by(error)
        })
}

pub(super) fn decode<R: Call>(frame: BytesMut, version: i16) -> Result<R::Response, Error> {
    // ApiVersions keeps the old header, because the client reads it before it knows what the server speaks.
    let flexible = R::KEY != ApiKey::ApiVersions && version >= R::KEY.response_flexible_from();
    let mut reader = Reader::new(frame);
    ResponseHeader::decode(i16::from(flexible), &mut reader)
        .and_then(|_| R::Response::decode(version, &mut reader))
        .map_err(|error: DecodeError| {
            let message = format!("malformed response to {} version {version}", R::KEY.name());
            Error::new(R::OPERATION, ErrorKind::Protocol, message)
                .with_outcome(Outcome::Unknown)
                .caused_by(error)
        })
}
