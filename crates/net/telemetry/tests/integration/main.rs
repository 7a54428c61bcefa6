//! Logs and the operations listener through their interface.

mod logs;
mod ops;
