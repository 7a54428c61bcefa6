//! Tests of the whole core, through its public interface and its stored bytes.

mod bugs;
mod calls;
mod histories;
mod limits;
mod operators;
mod world;
