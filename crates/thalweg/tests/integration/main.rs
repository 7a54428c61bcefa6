//! The program as a shell runs it.

mod client_commands;
mod cluster_command;
mod config_command;
mod log_commands;
mod records_commands;
mod standalone;
