//! Messages that a service reads or writes by itself, because the generated code would make an object for each record.

use std::marker::PhantomData;

use bytes::Bytes;
use prost::Message;
use tonic::Status;

use super::codec::Decode;
use super::cost::RequestMemory;
use super::slices::Slices;

/// A response `M` in its encoding.
#[derive(Debug)]
pub struct Encoded<M>(pub Slices, PhantomData<M>);

/// A request `M` as it has arrived. Nothing about it has been checked.
pub struct Undecoded<M> {
    pub bytes: Bytes,
    memory: Option<RequestMemory>,
    message: PhantomData<M>,
}

impl<M: Message + Default> Encoded<M> {
    /// Begins with the fields of `message`. More can be appended to the slices.
    pub fn of(message: &M) -> Self {
        Self(Slices::of(message), PhantomData)
    }

    /// The message as a client will see it.
    pub fn decode(&self) -> Result<M, prost::DecodeError> {
        M::decode(&*self.0.iter().collect::<Vec<_>>().concat())
    }
}

impl<M> Undecoded<M> {
    /// Reserves the memory that the service will take for this request, in place of what the call has reserved before.
    pub fn reserve(&self, bytes: usize) -> Result<(), Status> {
        self.memory.as_ref().map_or(Ok(()), |RequestMemory(charge)| charge(bytes))
    }
}

impl<M> From<Bytes> for Undecoded<M> {
    fn from(bytes: Bytes) -> Self {
        Self { bytes, memory: None, message: PhantomData }
    }
}

impl<M: Send + Sync + 'static> Decode for Undecoded<M> {
    const SHAPE: Option<usize> = None;

    fn decode_response(bytes: Bytes) -> Result<Self, Status> {
        Ok(bytes.into())
    }

    fn decode_request(bytes: Bytes, memory: Option<&RequestMemory>) -> Result<Self, Status> {
        Ok(Self { bytes, memory: memory.cloned(), message: PhantomData })
    }
}
