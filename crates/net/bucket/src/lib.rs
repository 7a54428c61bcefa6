//! A bucket of objects: S3, GCS, Azure or a directory.
