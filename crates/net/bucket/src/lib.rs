//! A bucket of objects: S3, GCS, Azure or a directory.
//!
//! [`Bucket`] is all that the rest of the program sees of `object_store`. Its calls run on threads of their own and end at a
//! deadline, so a slow bucket holds up nobody who does not wait for it (O1). It knows nothing of what the objects hold.

mod bucket;
mod cloud;
mod error;
mod faults;
mod keys;
mod location;
mod metrics;
mod options;
mod rotation;
mod store;
mod threads;
mod transport;

pub use bucket::{Bucket, Listed, READ_BYTES_MAX};
pub use error::{BucketError, OpenError};
pub use faults::{Fault, Faults};
pub use metrics::Operation;
pub use options::{BucketOptions, Credentials, LOOPBACK_ONLY_VARIABLE};
