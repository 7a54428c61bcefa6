//! Produce requests, open to the fuzzer.

use bytes::Bytes;
use prost::Message as _;
use thalweg_proto::producer::v1 as proto;
use thalweg_record::{ProduceLimits, check_produced};
use thalweg_types::ErrorCode;

use super::order::Load;
use super::{order, request};

/// Reads a request as the generated code does, checks it and packs its records. Every batch made of records is one that the log takes.
pub fn check_and_pack(message: Bytes) {
    let generated = proto::ProduceRequest::decode(message.clone());
    let request = match request::read(message.into()) {
        Ok(request) => request,
        Err(error) => {
            return assert!(generated.is_err() || error.code == ErrorCode::MessageTooLarge);
        }
    };
    // The generated code refuses deeply nested unknown groups a few levels earlier.
    if let Ok(generated) = generated
        && request.records.count <= request::RECORDS_MAX
    {
        assert_eq!(request.to_generated(), generated);
    }
    let Ok((order, load)) = order::check(request) else { return };
    assert!(!order.topic.is_internal());
    let made = matches!(load, Load::Records(_));
    let Ok(parts) = super::batches::pack_at(&order, load, 3) else { return };
    for part in parts.iter().filter(|_| made) {
        let limits = ProduceLimits { batch_bytes_max: usize::MAX };
        let header = check_produced(&part.batch, &limits).expect("our own batch").header;
        assert_eq!(u32::try_from(header.record_count), Ok(part.record_count));
    }
}
