//! The program as a shell runs it.

mod client_commands;
mod closed_pipes;
mod cluster_command;
mod compact_command;
mod completion;
mod config_command;
mod daily_commands;
mod delete_command;
mod dev_command;
mod erase_command;
mod kafka_flag;
mod leaderless;
mod log_commands;
mod manifest;
mod newest_first;
mod partial_views;
mod produce_formats;
mod profile_command;
mod records_commands;
mod sample_command;
mod scrub_command;
mod search;
mod shell;
mod standalone;
mod topic_restore;
mod txn_command;
