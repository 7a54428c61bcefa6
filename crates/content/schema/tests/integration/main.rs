//! The three formats, through the methods of `Schema`.

mod avro;
mod json_schema;
mod likeness;
mod protobuf;
