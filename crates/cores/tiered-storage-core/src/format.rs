//! The envelope of footers, manifests and pages. All numbers are big-endian.
//!
//! ```text
//!  magic 4 | version 2 = 1 | topic id 16 | partition 4 | object id 36 | body | CRC-32C 4, of all before it
//!
//!  object id:  cluster id 16 | leader epoch 4 | number 8 | random 8
//! ```
//!
//! An object carries its own name, so a copy under another name is refused.

use bytes::{BufMut, Bytes};
use thalweg_types::{
    ClusterId, LeaderEpoch, ObjectId, ObjectName, PartitionIndex, TopicId, TopicIdPartition, Uuid,
};

const VERSION: u16 = 1;

/// Identifies one object of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    pub id: TopicIdPartition,
    pub object: ObjectId,
}

/// Why the bytes of an object cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    #[error("it is truncated")]
    Truncated,
    #[error("its magic is wrong")]
    Magic,
    #[error("it has format version {0}, and this release reads only version {VERSION}")]
    Version(u16),
    #[error("its checksum is wrong")]
    Checksum,
    #[error("it was written as object {} of partition {}", .0.object.name, .0.id)]
    Misplaced(Address),
    #[error("{0}")]
    Invalid(&'static str),
}

/// Takes fields off the front of a body.
pub(crate) struct Reader<'a>(&'a [u8]);

pub(crate) fn seal(magic: [u8; 4], address: Address, body: impl FnOnce(&mut Vec<u8>)) -> Bytes {
    let mut bytes = magic.to_vec();
    bytes.put_u16(VERSION);
    bytes.put_slice(address.id.topic_id.0.as_bytes());
    bytes.put_i32(address.id.partition.0);
    put_object(&mut bytes, address.object);
    body(&mut bytes);
    bytes.put_u32(crc_fast::crc32_iscsi(&bytes));
    bytes.into()
}

pub(crate) fn put_object(bytes: &mut Vec<u8>, object: ObjectId) {
    bytes.put_slice(object.cluster.0.as_bytes());
    bytes.put_i32(object.name.epoch.0);
    bytes.put_u64(object.name.number);
    bytes.put_u64(object.name.random);
}

pub(crate) fn put_list<T>(bytes: &mut Vec<u8>, list: &[T], put: impl Fn(&T, &mut Vec<u8>)) {
    bytes.put_u32(u32::try_from(list.len()).expect("a list fits into one object"));
    list.iter().for_each(|element| put(element, bytes));
}

pub(crate) fn require(holds: bool, otherwise: &'static str) -> Result<(), FormatError> {
    if holds { Ok(()) } else { Err(FormatError::Invalid(otherwise)) }
}

impl<'a> Reader<'a> {
    /// Checks the envelope. The version comes before the checksum, which a later version may place elsewhere.
    pub(crate) fn open(
        magic: [u8; 4],
        address: Address,
        bytes: &'a [u8],
    ) -> Result<Self, FormatError> {
        let (covered, crc) = bytes.split_last_chunk().ok_or(FormatError::Truncated)?;
        let mut reader = Self(covered);
        if reader.take()? != magic {
            return Err(FormatError::Magic);
        }
        let version = u16::from_be_bytes(reader.take()?);
        if version != VERSION {
            return Err(FormatError::Version(version));
        }
        if crc_fast::crc32_iscsi(covered) != u32::from_be_bytes(*crc) {
            return Err(FormatError::Checksum);
        }
        let topic_id = TopicId(Uuid::from_bytes(reader.take()?));
        let id = TopicIdPartition { topic_id, partition: PartitionIndex(reader.i32()?) };
        let found = Address { id, object: reader.object()? };
        if found == address { Ok(reader) } else { Err(FormatError::Misplaced(found)) }
    }

    pub(crate) fn object(&mut self) -> Result<ObjectId, FormatError> {
        let cluster = ClusterId(Uuid::from_bytes(self.take()?));
        let (epoch, number, random) = (LeaderEpoch(self.i32()?), self.u64()?, self.u64()?);
        Ok(ObjectId { cluster, name: ObjectName { epoch, number, random } })
    }

    /// Allocates only for elements that are there, whatever the count says.
    pub(crate) fn list<T>(
        &mut self,
        read: impl Fn(&mut Self) -> Result<T, FormatError>,
    ) -> Result<Vec<T>, FormatError> {
        let mut list = (0..self.u32()?).map(|_| read(self)).collect::<Result<Vec<_>, _>>()?;
        list.shrink_to_fit();
        Ok(list)
    }

    pub(crate) fn i32(&mut self) -> Result<i32, FormatError> {
        self.take().map(i32::from_be_bytes)
    }

    pub(crate) fn u32(&mut self) -> Result<u32, FormatError> {
        self.take().map(u32::from_be_bytes)
    }

    pub(crate) fn i64(&mut self) -> Result<i64, FormatError> {
        self.take().map(i64::from_be_bytes)
    }

    pub(crate) fn u64(&mut self) -> Result<u64, FormatError> {
        self.take().map(u64::from_be_bytes)
    }

    pub(crate) fn rest(self) -> &'a [u8] {
        self.0
    }

    pub(crate) fn end(self) -> Result<(), FormatError> {
        require(self.0.is_empty(), "bytes follow its last field")
    }

    fn take<const COUNT: usize>(&mut self) -> Result<[u8; COUNT], FormatError> {
        let (field, rest) = self.0.split_first_chunk().ok_or(FormatError::Truncated)?;
        self.0 = rest;
        Ok(*field)
    }
}
