//! The listener through its interface.

mod sockets;
mod streams;
