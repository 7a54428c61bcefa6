//! The gateway's way to several brokers, over real sockets: brokers that refuse, freeze, die and change their roles.

mod appends;
mod callers;
mod cluster;
mod conditional;
mod coordinators;
mod fetch_stream;
mod kafka;
mod kafka_calls;
mod members;
mod memory;
mod queues;
mod reads;
mod resting;
mod streams;
mod transactions;
