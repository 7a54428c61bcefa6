//! The procedures of docs/guides/backups.md, replace-disk.md and recovery.md for an operator's worst day, with the pages' own commands.
//!
//! The tests that are ignored try further orders and disks, and belong to `make soak`.

mod brokers;
mod controllers;
mod no_quorum;
mod schemas;
mod standalone;

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};

use thalweg_testkit::documents::script;
use thalweg_testkit::network::Party;
use thalweg_testkit::{Client, Cluster, Finished, Library, Operator, Shape, finish, wait_until};

const BROKERS: [Party; 3] = [Party::Broker(1), Party::Broker(2), Party::Broker(3)];
const CONTROLLERS: [Party; 3] = [Party::Controller(1), Party::Controller(2), Party::Controller(3)];
const GATEWAY: Party = Party::Gateway(1);

/// Small journals make copies quick.
const SMALL_DISKS: [(&str, &str); 4] = [
    ("broker.journal.file_bytes", "4194304"),
    ("broker.journal.space_bytes_max", "16777216"),
    ("broker.offsets_topic_partitions", "2"),
    ("broker.transactions_topic_partitions", "2"),
];

/// A cluster of three brokers. One runs at a time, because each has many processes.
fn start(test: &str, controllers: usize) -> Option<(Cluster, Client, MutexGuard<'static, ()>)> {
    static TURN: Mutex<()> = Mutex::new(());
    let turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    let client = Client::find(Library::Librdkafka, test)?;
    let shape = Shape::new(controllers, 3, 1).short_sessions().coordinators(1);
    let shape = SMALL_DISKS.iter().fold(shape, |shape, (key, value)| shape.with(key, value));
    Some((Cluster::start(test, &shape)?, client, turn))
}

/// Runs the page's block `tag` in `directory`, in a terminal whose `thalweg` reaches `operator`.
fn follow_in(
    operator: &impl Operator,
    (tag, directory): (&str, &Path),
    variables: &[(&str, &dyn AsRef<OsStr>)],
) -> Finished {
    let thalweg = operator.command_of("");
    let programs = Path::new(thalweg.get_program()).parent().expect("a program is in a folder");
    let page = match tag {
        "back-up" | "export" | "import" | "verify" | "remove-folder" => "docs/guides/backups.md",
        "remove-voter" | "add-voter" => "docs/guides/operations.md",
        "replace-disk" => "docs/reference/command-line.md",
        _ => "docs/guides/recovery.md",
    };
    let mut shell = Command::new("bash");
    shell
        .args(["-euo", "pipefail", "-c", &script(page, tag)])
        .current_dir(directory)
        .env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH").expect("is set")))
        .envs(thalweg.get_envs().filter_map(|(name, value)| Some((name, value?))))
        .envs(variables.iter().map(|(name, value)| (name, value.as_ref())));
    finish(&mut shell, b"")
}

pub(crate) fn follow(
    operator: &impl Operator,
    tag: &str,
    variables: &[(&str, &dyn AsRef<OsStr>)],
) -> Finished {
    follow_in(operator, (tag, &std::env::temp_dir()), variables)
}

/// Runs the block `back-up` or `restore` on a data directory.
fn copy(operator: &impl Operator, tag: &str, directory: &Path) {
    let backup = directory.with_extension("backup");
    follow(operator, tag, &[("DATA_DIR", &directory), ("BACKUP", &backup)]).expect_success();
}

fn back_up(cluster: &mut Cluster, party: Party) {
    assert!(cluster.terminate(party).success());
    copy(cluster, "back-up", &cluster.data_directory(party));
    cluster.restart(party);
    wait_in_sync(cluster);
}

fn restore(cluster: &Cluster, party: Party) {
    copy(cluster, "restore", &cluster.data_directory(party));
}

fn lose_disk(cluster: &mut Cluster, party: Party) {
    if cluster.is_running(party) {
        cluster.kill(party);
    }
    std::fs::remove_dir_all(cluster.data_directory(party)).expect("our own folder");
}

fn kill_all(cluster: &mut Cluster) {
    cluster.parties().into_iter().for_each(|party| cluster.pause(party));
    cluster.parties().into_iter().for_each(|party| cluster.kill(party));
}

fn stop_all(cluster: &mut Cluster) {
    for party in cluster.parties().into_iter().rev() {
        assert!(cluster.terminate(party).success(), "{party}");
    }
}

fn start_together(cluster: &mut Cluster, parties: &[Party]) {
    parties.iter().for_each(|party| cluster.spawn(*party));
    parties.iter().for_each(|party| cluster.wait_ready(*party));
}

fn run(operator: &impl Operator, line: &str) -> Finished {
    finish(&mut operator.command_of(line), b"")
}

/// Whether `thalweg doctor` finds no error, and what it says.
fn doctor(cluster: &Cluster) -> (bool, String) {
    let examined = run(cluster, &format!("doctor --to {}", cluster.grpc(1)));
    (examined.status.success(), String::from_utf8_lossy(&examined.stdout).into_owned())
}

/// Waits until `thalweg doctor` fails and advises `cure`.
fn wait_for_advice(cluster: &Cluster, cure: &str) {
    wait_until(&format!("doctor advises {cure}"), || {
        let (is_content, said) = doctor(cluster);
        !is_content && said.split_whitespace().collect::<Vec<_>>().join(" ").contains(cure)
    });
}

fn wait_in_sync(cluster: &Cluster) {
    wait_until("all replicas are in sync", || {
        doctor(cluster).1.contains("have a leader and are in sync")
    });
}

/// Thirty lines that begin with `tag`, from a new producer.
fn write(operator: &impl Operator, topic: &str, tag: &str) -> BTreeSet<String> {
    let lines: Vec<_> = (0..30).map(|number| format!("{tag}-{number}")).collect();
    let mut produce = operator.command_of(&format!("produce {topic}"));
    finish(&mut produce, lines.join("\n").as_bytes()).expect_success();
    lines.into_iter().collect()
}

/// All of a topic, in which nothing may be twice.
fn read(operator: &impl Operator, topic: &str) -> BTreeSet<String> {
    let text = operator.ok(&format!("consume {topic} --from earliest"));
    let lines: BTreeSet<_> = text.lines().map(str::to_owned).collect();
    assert_eq!(lines.len(), text.lines().count(), "{text}");
    lines
}

/// The folders that a broker has moved aside.
fn strays(cluster: &Cluster, broker: Party) -> Vec<String> {
    let entries = cluster.data_directory(broker).join("logs").read_dir().expect("it has run");
    let names = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
    names.filter(|name| name.ends_with("-stray")).collect()
}

/// The six orders of three things.
fn orders([a, b, c]: [Party; 3]) -> [[Party; 3]; 6] {
    [[a, b, c], [a, c, b], [b, a, c], [b, c, a], [c, a, b], [c, b, a]]
}
