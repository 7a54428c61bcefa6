//! Messages and listener through their interface.

mod consumer_protocol;
mod oracle;
mod sockets;
mod streams;
