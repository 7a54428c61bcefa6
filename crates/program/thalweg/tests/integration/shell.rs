//! Client commands against a real server, written as they are typed.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::Value;
use thalweg_testkit::{Finished, Server, finish};

/// The address is the server's for gRPC.
pub(crate) struct Shell(pub(crate) SocketAddr);

impl Shell {
    pub(crate) fn standalone(settings: &[(&str, &str)]) -> Option<(Server, Self)> {
        let server = Server::start_with("client commands", settings)?;
        let shell = Self(server.grpc());
        Some((server, shell))
    }

    /// A server that requires a login, and the flags of its admin, whose password is in the file `password` of `directory`.
    pub(crate) fn with_admin(
        directory: &Path,
        settings: &[(&str, &str)],
    ) -> Option<(Server, Self, String)> {
        let [first_user, password] = ["first-user", "password"].map(|name| directory.join(name));
        fs::write(&first_user, "admin:a test password").expect("the folder is ours");
        fs::write(&password, "a test password").expect("the folder is ours");
        let first_user = format!("file:{}", first_user.display());
        let login =
            [("gateway.grpc.protocol", "SASL_PLAINTEXT"), ("security.first_user", &first_user)];
        let (server, shell) = Self::standalone(&[&login, settings].concat())?;
        let admin = format!("--user admin --password-file {}", password.display());
        shell.until(&format!("whoami {admin}"), "User:admin");
        Some((server, shell, admin))
    }

    pub(crate) fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
        command.args(arguments.split_whitespace()).args(["--bootstrap", &self.0.to_string()]);
        command
    }

    /// Standard output.
    pub(crate) fn ok(&self, arguments: &str) -> String {
        String::from_utf8(self.exits(arguments, 0).stdout).expect("text")
    }

    pub(crate) fn json(&self, arguments: &str) -> Value {
        self.json_with_code(arguments, 0)
    }

    pub(crate) fn json_with_code(&self, arguments: &str, code: i32) -> Value {
        let finished = self.exits(&format!("{arguments} --output json"), code);
        serde_json::from_slice(&finished.stdout).expect("JSON")
    }

    /// What it says on both outputs.
    pub(crate) fn fails(&self, arguments: &str, code: i32) -> String {
        text(&self.exits(arguments, code))
    }

    /// Repeats the command until it says `expected`, with any exit code.
    pub(crate) fn until(&self, arguments: &str, expected: &str) -> String {
        let end = Instant::now() + Duration::from_secs(30);
        loop {
            let text = text(&finish(&mut self.command(arguments), b""));
            if text.contains(expected) {
                return text;
            }
            assert!(Instant::now() < end, "{arguments}: no {expected:?} in {text}");
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Writes the values 0 to 1999 under ten keys, in small batches.
    pub(crate) fn fill(&self, topic: &str) {
        let lines: String = (0..2_000).map(|n| format!("key-{}:{n:040}\n", n % 10)).collect();
        let produce = format!("produce {topic} --key-separator : --batch-bytes 2000");
        finish(&mut self.command(&produce), lines.as_bytes()).expect_success();
    }

    /// The values of [`Self::fill`] that `consume` prints.
    pub(crate) fn values(&self, arguments: &str) -> Vec<i64> {
        let lines = self.ok(&format!("consume {arguments}"));
        lines.lines().map(|line| line.parse().expect("a number")).collect()
    }

    fn exits(&self, arguments: &str, code: i32) -> Finished {
        let finished = finish(&mut self.command(arguments), b"");
        assert_eq!(finished.status.code(), Some(code), "{arguments}: {}", text(&finished));
        finished
    }
}

#[track_caller]
pub(crate) fn assert_says(text: &str, expected: &str) {
    assert!(text.contains(expected), "no {expected:?} in:\n{text}");
}

fn text(finished: &Finished) -> String {
    format!("{}{}", String::from_utf8_lossy(&finished.stdout), finished.stderr)
}
