//! The runtime through its interface.

mod histories;
mod shell;
