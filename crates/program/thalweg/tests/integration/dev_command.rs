//! `thalweg dev`: how it starts, how it ends, and that nothing is left.

mod faults;

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::process::{Command, Stdio};

use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;
use thalweg_testkit::{Watched, finish};

use crate::shell::{Shell, assert_says};

const PROGRAM: &str = env!("CARGO_BIN_EXE_thalweg");

/// A working directory, and a `TMPDIR` that only this test's servers use.
struct Place {
    work: TempDir,
    temporary: TempDir,
}

/// A server that has printed its first line.
struct Dev {
    process: Watched,
    line: String,
}

impl Place {
    fn new() -> Self {
        let folder = || TempDir::new().expect("a temporary directory");
        Self { work: folder(), temporary: folder() }
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.work.path().join(name), text).expect("it is writable");
    }

    /// With `script`, the command is a shell in which `$0` is the program.
    fn command(&self, flags: &str, script: Option<&str>) -> Command {
        // The tests themselves may run under nohup.
        let mut command = Command::new("env");
        command.args(["--default-signal=HUP", PROGRAM, "dev"]).args(flags.split_whitespace());
        command.args(script.into_iter().flat_map(|script| ["--", "sh", "-ec", script, PROGRAM]));
        command.current_dir(self.work.path()).env("TMPDIR", self.temporary.path());
        command
    }

    fn spawn(&self, flags: &str, script: Option<&str>) -> Watched {
        Watched::start(self.command(flags, script).stdin(Stdio::piped()).stdout(Stdio::piped()))
    }

    fn start(&self, flags: &str) -> Dev {
        Dev::when_ready(self.spawn(&format!("--free-ports {flags}"), None))
    }

    fn directories(&self) -> usize {
        fs::read_dir(self.temporary.path()).expect("it is readable").count()
    }
}

impl Dev {
    fn when_ready(mut process: Watched) -> Self {
        let mut line = String::new();
        BufReader::new(process.child.stdout.as_mut().expect("piped"))
            .read_line(&mut line)
            .expect("a line");
        Self { process, line }
    }

    fn address(&self, name: &str) -> String {
        let addresses: Value = serde_json::from_str(&self.line).expect("the first line is JSON");
        addresses[name].as_str().expect("an address").to_owned()
    }

    fn shell(&self) -> Shell {
        Shell(self.address("grpc").parse().expect("an address"))
    }

    fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    fn exit_code(&mut self) -> Option<i32> {
        self.process.wait_end().code()
    }
}

#[test]
fn a_command_finds_the_server_with_its_topics_and_decides_the_exit_code() {
    let place = Place::new();
    place.write("topics.toml", "\u{feff}[[topics]]\r\nname = \"orders\"\r\npartitions = 3\r\n");
    let script = r#"
        "$0" produce orders --partition 2 --kafka "$THALWEG_KAFKA"
        "$0" consume orders --group billing --count 1 --from earliest
        test "$THALWEG_GRPC" = "$THALWEG_BOOTSTRAP"
        curl -fsS "$THALWEG_REGISTRY/subjects" "$THALWEG_HTTP/dev/faults"
        test "$(du -sm "$TMPDIR" | cut -f 1)" -lt 25
        exit 7"#;
    let mut command = place.command("--apply topics.toml", Some(script));
    let finished = finish(command.env("THALWEG_CLI_PROFILE", "production"), b"from stdin\n");
    assert_eq!(finished.status.code(), Some(7), "{}", finished.stderr);
    let printed = String::from_utf8(finished.stdout).unwrap();
    assert_eq!(printed.replace('\n', ""), r#"from stdin[]{"faults":[]}"#);
    assert!(!finished.stderr.contains("WARN"), "{}", finished.stderr);
    assert_eq!(place.directories(), 0);
}

#[test]
fn a_file_for_three_brokers_is_applied_and_the_differences_are_named() {
    let place = Place::new();
    let file = r#"
        configs = { "min.insync.replicas" = 2, "thalweg.remote.storage.default" = true }
        topics = [{ name = "orders", replication_factor = 3, configs."min.insync.replicas" = 3 }]
        roles = [{ name = "admin", members = ["alice"] }]
        rules = [{ principal = "*", deny = ["write"], topic = "orders" }]"#;
    place.write("cluster.toml", file);
    let script = r#""$0" produce orders; "$0" consume orders"#;
    let run = || {
        finish(&mut place.command("--apply cluster.toml --data-dir kept", Some(script)), b"tea\n")
    };
    let first = run();
    assert_says(&first.stderr, "replication_factor is lowered to 1 for 1 topic");
    assert_says(&first.stderr, "ACLs are not enforced");
    assert_eq!(run().expect_success(), "tea\ntea\n");
}

#[test]
fn only_a_directory_that_is_kept_is_closed_cleanly() {
    // The last step of closing writes to this file, whose second name outlives the directory.
    let script = r#"touch clean-shutdown.tmp; ln clean-shutdown.tmp "$TMPDIR"/*/data/logs"#;
    for is_kept in [false, true] {
        let place = Place::new();
        let kept = format!("--data-dir {}/kept/data", place.temporary.path().display());
        finish(&mut place.command(if is_kept { &kept } else { "" }, Some(script)), b"")
            .expect_success();
        let mark = fs::read(place.work.path().join("clean-shutdown.tmp")).unwrap();
        assert_eq!(!mark.is_empty(), is_kept);
    }
}

#[test]
fn bad_input_is_named_and_leaves_nothing() {
    let place = Place::new();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port_in_use = format!("--free-ports --http-address {}", taken.local_addr().unwrap());
    place.write("bad.toml", "[[topics]]\nname = \"orders\"\npartitons = 3\n");
    place.write("one.toml", "[[topics]]\nname = \"orders\"\npartitions = 1\n");
    place.write("two.toml", "[[topics]]\nname = \"orders\"\npartitions = 2\n");
    place.write("tls.toml", "[gateway.grpc]\nprotocol = \"SASL_PLAINTEXT\"\n");
    for (flags, code, cause) in [
        (port_in_use.as_str(), 1, "choose another address with --http-address"),
        ("-- no-such-command", 127, "cannot run no-such-command"),
        ("-- ./bad.toml", 126, "Permission denied"),
        ("--apply bad.toml -- touch ran", 2, "partitons"),
        ("--apply one.toml --apply two.toml -- touch ran", 2, "in one.toml and in two.toml"),
        ("--apply missing.toml --free-ports", 2, "missing.toml"),
        ("--apply bad.toml --config tls.toml --free-ports", 2, "--apply needs"),
        ("--wait-for-config . --free-ports", 2, "Is a directory"),
        ("--until-stdin-closes -- true", 2, "cannot be used with"),
    ] {
        let finished = finish(&mut place.command(flags, None), b"");
        assert_eq!(finished.status.code(), Some(code), "{flags}: {}", finished.stderr);
        assert_says(&finished.stderr, cause);
        assert_eq!((finished.stdout.len(), place.directories()), (0, 0), "{flags}");
    }
    assert!(!place.work.path().join("ran").exists());
}

#[test]
fn each_way_to_stop_it_removes_its_directory_and_the_next_server_does_so_after_a_kill() {
    let place = Place::new();
    let (mut survivor, mut killed) = (place.start("--until-stdin-closes"), place.start(""));
    killed.signal(Signal::KILL);
    assert_eq!((killed.exit_code(), place.directories()), (None, 2));
    for signal in [Signal::TERM, Signal::INT, Signal::HUP] {
        let mut server = place.start("");
        server.signal(signal);
        assert_eq!((server.exit_code(), place.directories()), (Some(0), 1), "{signal:?}");
    }
    survivor.shell().ok("topic create orders");
    drop(survivor.process.child.stdin.take());
    assert_eq!((survivor.exit_code(), place.directories()), (Some(0), 0));
}

#[test]
fn a_signal_reaches_the_command_which_can_still_use_the_server() {
    let place = Place::new();
    let script =
        r#"trap '"$0" topic list && exit 3' TERM; echo started; while sleep 0.05; do :; done"#;
    let mut dev = Dev::when_ready(place.spawn("", Some(script)));
    dev.signal(Signal::TERM);
    assert_eq!(dev.exit_code(), Some(3));

    let deaf = "trap '' TERM HUP; echo started; exec sleep 600";
    let mut dev = Dev::when_ready(place.spawn("", Some(deaf)));
    dev.signal(Signal::TERM);
    dev.signal(Signal::HUP);
    assert_eq!((dev.exit_code(), place.directories()), (Some(128 + 9), 0));
}

#[test]
fn a_config_that_arrives_in_pieces_is_used_whole_and_a_named_directory_is_kept() {
    let place = Place::new();
    place.write("late.toml", "[broker]\nnum_partitions = 1");
    let process = place.spawn("--free-ports --wait-for-config late.toml --data-dir kept", None);
    std::thread::sleep(std::time::Duration::from_millis(500));
    assert!(!place.work.path().join("kept").exists(), "it has started with half a file");
    place.write("late.toml", "[broker]\nnum_partitions = 12\r\n# end\r\n\r\n");
    let mut dev = Dev::when_ready(process);
    dev.shell().ok("topic create orders");
    dev.signal(Signal::TERM);
    assert_eq!((dev.exit_code(), place.directories()), (Some(0), 0));

    let again = place.start("--data-dir kept");
    let described = again.shell().json("topic describe orders");
    assert_eq!(described[0]["partitions"].as_array().map(Vec::len), Some(12));
}

#[test]
fn its_defaults_are_shown_and_every_other_source_overrides_them() {
    let place = Place::new();
    let mut command = place.command("--print-config", None);
    command.env("THALWEG__BROKER__DURABILITY", "fsync");
    let printed = finish(&mut command, b"").expect_success();
    let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
    assert_says(&printed, "initial_rebalance_delay_ms = 0 # default of dev");
    assert_says(&printed, "durability = \"fsync\" # environment");
    assert_eq!(place.directories(), 0);
}
