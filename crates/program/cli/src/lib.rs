//! The command line.
//!
//! | module | job |
//! |---|---|
//! | `commands` | one folder for each command; `commands::services` has those that run a node |
//! | `arguments` | the list of commands, and shared arguments such as credentials and profiles |
//! | `client` | the connection to a cluster; `client::link` is that of `produce` and `consume` |
//! | `output` | tables and JSON |
//! | `pipes` | output that nobody reads any more |

// `println!` panics in a closed pipe. `pipes::Stdout` does not.
#![deny(clippy::print_stdout)]

use std::process::ExitCode;

use crate::arguments::Cli;

// Declared first, so that its macro is in scope in the modules below.
#[macro_use]
mod pipes;

mod arguments;
mod client;
mod commands;
mod output;

/// Runs the command in the arguments of this process. Exit codes: 0 done, 1 failed, 2 wrong usage or configuration, 3 drift.
pub fn run() -> ExitCode {
    if commands::completions::answer_script() {
        return ExitCode::SUCCESS;
    }
    match Cli::read() {
        Ok(cli) => commands::run(cli),
        Err(reason) => {
            eprintln!("thalweg: {reason}");
            ExitCode::from(2)
        }
    }
}
