//! `export` and `apply`.

use std::fs;
use std::path::Path;

use thalweg_testkit::documents::script;
use thalweg_testkit::{ApacheKafka, KafkaTools, finish};

use crate::shell::{Shell, assert_says};

const GUIDE: &str = "docs/guides/apply.md";

/// Runs a block of the guide in `directory`, and returns all that it prints.
fn follow_guide(shell: &Shell, directory: &Path, commands: &str) -> String {
    let program = env!("CARGO_BIN_EXE_thalweg");
    let mut bash = std::process::Command::new("bash");
    bash.args(["-ec", &format!("exec 2>&1; thalweg() {{ \"$PROGRAM\" \"$@\"; }}\n{commands}")]);
    bash.env("PROGRAM", program).env("THALWEG_BOOTSTRAP", shell.0.to_string());
    finish(bash.current_dir(directory), b"").expect_success()
}

fn saved(directory: &Path, content: impl AsRef<[u8]>) -> String {
    let path = directory.join("cluster.toml");
    fs::write(&path, content).expect("the folder is ours");
    path.display().to_string()
}

#[test]
fn an_export_applied_to_an_empty_cluster_is_exported_the_same() {
    let Some((_first, first)) = Shell::standalone(&[]) else { return };
    let Some((_second, second)) = Shell::standalone(&[]) else { return };
    let directory = tempfile::tempdir().unwrap();
    let file = saved(directory.path(), script(GUIDE, "apply-file"));
    let printed = follow_guide(&first, directory.path(), &script(GUIDE, "apply"));
    assert_eq!((printed.matches("planned ").count(), printed.matches("done ").count()), (11, 11));
    assert_eq!(first.ok(&format!("apply {file} --prune")), "nothing to change\n");
    assert_says(&first.ok("acl list --topic ledger.x"), "10.9.0.0/16");

    let exported = fs::read_to_string(directory.path().join("now.toml")).unwrap();
    assert_says(&exported, "configs.\"retention.ms\" = \"2592000000\"");
    // As PowerShell saves it.
    let wide = format!("\u{feff}{}", exported.replace('\n', "\r\n"));
    let file =
        saved(directory.path(), wide.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>());
    assert_eq!(second.ok("export"), "");
    second.ok(&format!("apply {file}"));
    assert_eq!(second.ok("export"), exported);
    assert_eq!(second.ok(&format!("apply {file} --prune")), "nothing to change\n");
}

#[test]
fn only_prune_removes_and_a_refusal_changes_nothing() {
    let Some((_server, shell)) = Shell::standalone(&[]) else { return };
    let directory = tempfile::tempdir().unwrap();
    let apply = |text: &str| format!("apply {}", saved(directory.path(), text));
    shell.ok(&apply(&script(GUIDE, "apply-file")));
    shell.ok("topic create old");
    let before = shell.ok("export");

    let valid = "[[roles]]\nname = 'new'\nmembers = ['bob']\n[[topics]]\n";
    for (topic, told) in [
        ("name = 'orders'\npartitions = 5", "line 4: topic orders: it has 6 partitions"),
        ("name = 'orders'\nreplication_factor = 2", "line 4: topic orders: its replication factor"),
        ("name = 'wide'\nreplication_factor = 2", "line 4: topic wide: "),
        ("name = 'orders'\nconfigs.retention.mss = 1", "did you mean retention.ms?"),
    ] {
        assert_says(&shell.fails(&apply(&format!("{valid}{topic}")), 2), told);
    }
    assert_says(&shell.fails(&format!("{} --prune", apply("# nothing")), 2), "it is empty");
    let smaller = apply("[[topics]]\nname = 'orders'\npartitions = 7");
    assert_says(&shell.fails(&format!("{smaller} --prune"), 1), "add --accept-data-loss");
    let forgetful = apply(&before.replace("configs.\"retention.ms\"", "# "));
    assert_says(
        &shell.fails(&format!("{forgetful} --prune"), 1),
        "-> (unset)\"; add --accept-data-loss",
    );
    let smaller = apply("[[topics]]\nname = 'orders'\npartitions = 7");
    assert_eq!(shell.ok("export"), before);

    assert_eq!(shell.ok(&smaller), "done     change topic orders, partitions 6 -> 7\n");
    shell.ok(&format!("{smaller} --prune --only quotas"));
    let grown = before.replace("partitions = 6", "partitions = 7");
    let levels = &grown[grown.find("\n[[compatibility]]").unwrap()..];
    assert_eq!(shell.ok("export"), grown.split("\n[[quotas]]").next().unwrap().to_owned() + levels);
    shell.ok(&format!("{smaller} --prune --accept-data-loss"));
    // A file without groups removes theirs only if that is asked for.
    assert_says(&shell.ok("export"), "[[groups]]");
    shell.ok(&format!("{smaller} --prune --only groups"));
    let left = "[[topics]]\nname = \"orders\"\npartitions = 7\nreplication_factor = 1\n";
    assert_eq!(shell.ok("export"), left);
}

#[test]
fn a_step_that_fails_ends_the_run_and_every_step_is_told() {
    let Some((_server, shell)) = Shell::standalone(&[]) else { return };
    let directory = tempfile::tempdir().unwrap();
    // Each name is valid alone, but the two would collide in metrics.
    let topics = ["a", "b.c", "b_c", "d"].map(|name| format!("[[topics]]\nname = '{name}'\n"));
    let file = saved(directory.path(), topics.concat());
    let steps = shell.json_with_code(&format!("apply {file}"), 1);
    let results: Vec<_> = steps.as_array().unwrap().iter().map(|step| &step["result"]).collect();
    assert_eq!(results, ["done", "done", "failed", "skipped"]);
    assert_eq!(shell.ok("export").matches("[[topics]]").count(), 2);
}

#[test]
#[ignore = "starts Apache Kafka"]
fn what_is_set_up_in_apache_kafka_moves_in() {
    let test = "manifest::kafka";
    let settings = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS"),
    ];
    let (Some(kafka), Some(tools)) = (ApacheKafka::start(test, &settings), KafkaTools::find(test))
    else {
        return;
    };
    for line in [
        "TopicCommand --create --topic t --partitions 2 --config retention.ms=5000 --config remote.storage.enable=false --config local.retention.ms=1000",
        "AclCommand --add --allow-principal User:a --allow-host * --allow-host example.org --operation Read --topic t --resource-pattern-type prefixed",
        "ConfigCommand --alter --entity-type users --entity-default --add-config producer_byte_rate=1024",
        "ConfigCommand --alter --entity-type brokers --entity-default --add-config log.retention.ms=9000",
    ] {
        let (class, arguments) = line.split_once(' ').unwrap();
        let mut tool = tools.command(class);
        tool.args(arguments.split(' ')).args(["--bootstrap-server", &kafka.bootstrap()]);
        finish(&mut tool, b"").expect_success();
    }
    let Some((_server, shell)) = Shell::standalone(&[]) else { return };
    let directory = tempfile::tempdir().unwrap();
    let commands = script(GUIDE, "apply-kafka").replace("kafka:9092", &kafka.bootstrap());
    assert_says(&follow_guide(&shell, directory.path(), &commands), "left out: Allow User:a Read");
    let (file, exported) =
        (fs::read_to_string(directory.path().join("kafka.toml")).unwrap(), shell.ok("export"));
    assert!(file.starts_with("# Left out: ") && file.ends_with(&exported), "{file}\n{exported}");
    for moved in [
        "\"log.retention.ms\" = \"9000\"",
        "partitions = 2",
        "configs.\"retention.ms\" = \"5000\"",
        "allow = [\"Read\"]\ntopic = \"t\"\nprefix = true",
        "user = \"*\"\nproducer_byte_rate = 1024",
    ] {
        assert_says(&exported, moved);
    }
}
