//! The completion of names, by pressing Tab in an interactive bash.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;
use thalweg_testkit::{finish, wait_until};

use crate::shell::Shell;

const PROGRAM: &str = env!("CARGO_BIN_EXE_thalweg");

/// A home with the script, which is also the working directory.
struct Home(TempDir);

impl Home {
    fn new() -> Self {
        let home = TempDir::new().expect("a temporary directory");
        let script = finish(Command::new(PROGRAM).args(["completions", "bash"]), b"");
        let show = "show() { shift; printf '[%s]' \"$@\"; echo; }\n";
        fs::write(home.path().join(".bashrc"), script.expect_success() + show)
            .expect("the folder is ours");
        fs::create_dir_all(home.path().join(".config/thalweg")).expect("the folder is ours");
        Self(home)
    }

    fn command(&self, program: &str, bootstrap: &str) -> Command {
        let path =
            format!("{}:/usr/bin:/bin", Path::new(PROGRAM).parent().expect("a folder").display());
        let mut command = Command::new(program);
        command.current_dir(self.0.path()).env_clear().env("HOME", self.0.path());
        command.env("PATH", path).env("TERM", "dumb").env("THALWEG_BOOTSTRAP", bootstrap);
        command
    }

    /// Types each line, and compares the arguments that bash would give the program.
    fn expect(&self, bootstrap: &str, lines: &[(&str, &str)]) {
        let mut wrong = lines.to_vec();
        // A machine that stalls makes a completion miss its deadline.
        wait_until("bash completes every line", || {
            // Ctrl-A goes to the start of the line.
            let keys = wrong.iter().map(|(keys, _)| format!("thalweg {keys}\x01show \n"));
            let keys: String = keys.collect();
            let mut bash = self.command("setsid", bootstrap);
            let shown = finish(bash.args(["-w", "bash", "-i"]), keys.as_bytes()).expect_success();
            let mut shown = shown.lines();
            wrong.retain(|(keys, end)| {
                let line = shown.next().unwrap_or_default();
                println!("{keys:?} became {line}");
                !line.ends_with(end)
            });
            wrong.is_empty()
        });
    }
}

#[test]
fn bash_completes_names_and_never_runs_them() {
    let Some((server, shell)) = Shell::standalone(&[("broker.offsets_topic_partitions", "1")])
    else {
        return;
    };
    shell.ok("topic create orders");
    shell.ok("topic create old");
    shell.ok("topic delete old");
    shell.ok("queue create workers --topic orders");
    for group in ["$(touch x)", "a b", "a;b", "it's", "n:1=*", "e\x1b[2J", "l\ntouch x", "-z"] {
        let mut reset = shell.command("group reset --to earliest --topic orders");
        finish(reset.args(["--", group]), b"").expect_success();
    }
    let home = Home::new();
    let (grpc, kafka) = (server.grpc().to_string(), server.kafka());
    let profiles = format!("[shop]\nbootstrap = '{grpc}'");
    fs::write(home.0.path().join(".config/thalweg/profiles.toml"), profiles).unwrap();
    home.expect(
        &grpc,
        &[
            ("cons\to\t--newest\t", "[consume][orders][--newest-first]"),
            ("topic restore o\t", "[old]"),
            ("group reset g --partition=o\t0", "[--partition=orders:0]"),
            ("dlq list \t", "[workers]"),
            ("config set topic o\tretention.m\t1d", "[orders][retention.ms=1d]"),
            ("config unset group g share.delivery.c\t", "[share.delivery.count.limit]"),
            ("config append cluster log.cleanu\tdelete", "[log.cleanup.policy=delete]"),
            ("profile use \t", "[shop]"),
            ("apply .bashr\t", "[.bashrc]"),
            ("group lag \\$\t", "[lag][$(touch x)]"),
            ("group lag \"\\$\t", "[lag][$(touch x)]"),
            ("group lag '$\t", "[lag][$(touch x)]"),
            ("group lag a\t;\t", "[lag][a;b]"),
            ("group lag a\\ \t", "[lag][a b]"),
            ("group lag i\t", "[lag][it's]"),
            ("group lag n:\t", "[lag][n:1=*]"),
            ("group lag e\t l\t -- -\t", "[lag][e][l][--][-]"),
        ],
    );
    assert!(!home.0.path().join("x").exists());
    // Ctrl-B moves the cursor back.
    let flag_behind = format!("consume o -b {grpc}{}\t", "\x02".repeat(grpc.len() + 4));
    let other_cluster = TcpListener::bind("127.0.0.1:0").unwrap();
    home.expect(
        &other_cluster.local_addr().unwrap().to_string(),
        &[
            (&format!("--bootstrap={grpc} consume o\t"), "[orders]"),
            ("consume --profile s\to\t", "[shop][orders]"),
            (&flag_behind, &format!("[orders][-b][{grpc}]")),
            (&format!("consume --kafka {kafka} o\t-g i\t"), "[orders][-g][it's]"),
        ],
    );
}

#[test]
fn a_server_that_refuses_or_hangs_gives_no_names_and_no_message() {
    let home = Home::new();
    let Some((_server, shell, admin)) = Shell::with_admin(home.0.path(), &[]) else { return };
    shell.ok(&format!("topic create orders {admin}"));
    let grpc = shell.0.to_string();
    home.expect(&grpc, &[("consume --user admin --password-file ~/password o\t", "[orders]")]);

    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let hanging = format!("-b {}", silent.local_addr().unwrap());
    for flags in ["", "--user admin", "--profile none", &hanging] {
        let line = format!("thalweg consume {flags} o");
        let mut asking = home.command(PROGRAM, &grpc);
        let answer = finish(asking.args(["__names", "bash", &line, &line, "o"]), b"");
        assert_eq!((&answer.stdout[..], answer.stderr.as_str()), (&b"word\n"[..], ""), "{flags}");
    }
}
