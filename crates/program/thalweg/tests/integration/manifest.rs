//! `export` and `apply`.

mod reader;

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
    let left = "[[topics]]\nname = \"orders\"\npartitions = 7\n";
    assert_eq!(shell.ok("export"), left);
}

#[test]
fn several_files_count_as_one_and_drift_from_them_has_an_exit_code() {
    let Some((_server, shell)) = Shell::standalone(&[]) else { return };
    let directory = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        let path = directory.path().join(name);
        fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let all = file("all.toml", &script(GUIDE, "apply-file"));
    for (text, what) in [
        ("[configs]\nlog.retention.ms = '4d'", "config log.retention.ms"),
        ("[[topics]]\nname = 'orders'\npartitions = 6", "topic orders"),
        ("[[groups]]\nname = 'resizers'", "group resizers"),
        ("[[quotas]]\nuser = '*'\nproducer_byte_rate = 1", "producer_byte_rate of "),
        ("[[compatibility]]\nsubject = 'orders-value'\nlevel = 'NONE'", "subject orders-value"),
    ] {
        let other = file("other.toml", text);
        let told = shell.fails(&format!("apply {all} {other}"), 2);
        assert_says(&told, what);
        assert_says(&told, &format!("is defined differently in {all} and in {other}"));
    }
    let wide = file("wide.toml", "\n[[topics]]\nname = 'wide'\nreplication_factor = 2");
    assert_says(&shell.fails(&format!("apply {wide} {all}"), 2), "wide.toml: line 2: topic wide");
    let empty = file("empty.toml", "");
    assert_says(
        &shell.fails(&format!("apply {all} {empty} --prune"), 2),
        "empty.toml: it is empty",
    );
    assert_eq!(shell.ok("export"), "");

    // It repeats a config in another spelling, and adds a member to a role of the other file.
    let team = "configs.log.retention.ms = '72h'\n[[topics]]\nname = 'team'\n[[roles]]\nname = 'billing'\nmembers = 'bob'";
    let team = file("team.toml", team);
    shell.ok(&format!("apply {all} {team}"));
    assert_says(&shell.ok("export"), r#"["Group:accounting", "User:alice", "User:bob"]"#);
    shell.ok("topic create stray");
    let check = format!("apply {all} {team} --dry-run --exit-code");
    assert_eq!(shell.ok(&check), "nothing to change\n");
    assert_eq!(shell.json_with_code(&format!("{check} --prune"), 3)[0]["result"], "planned");
    assert_says(&shell.fails(&format!("apply {all} --exit-code"), 2), "--dry-run");
    assert_eq!(
        shell.ok(&format!("apply {team} {all} --prune --accept-data-loss")),
        "done     delete topic stray and its records\n"
    );
}

#[test]
fn what_would_stop_a_run_half_way_is_found_before_it() {
    let Some((_server, shell)) = Shell::standalone(&[]) else { return };
    let directory = tempfile::tempdir().unwrap();
    let apply = |text: &str| format!("apply {}", saved(directory.path(), text));
    shell.ok("schema mode frozen --set READONLY");
    let first = "[[topics]]\nname = 'a'\n";
    for (rest, code, told) in [
        // Each name is valid alone, but the two would collide in metrics.
        ("[[topics]]\nname = 'b.c'\n[[topics]]\nname = 'b_c'", 2, "line 5: topic b_c: "),
        (
            "[configs]\nthalweg.remote.storage.default = true\n[[topics]]\nname = 'z'\nconfigs.local.retention.ms = '8d'",
            2,
            "line 5: topic z: ",
        ),
        (
            "configs.max.compaction.lag.ms = 5\n[configs]\nlog.cleaner.min.compaction.lag.ms = 9",
            2,
            "must be at most",
        ),
        ("[[compatibility]]\nsubject = 'frozen'\nlevel = 'FULL'", 1, "its mode is READONLY"),
        ("[[compatibility]]\nsubject = ':.test:a'\nlevel = 'FULL'", 2, "contexts"),
    ] {
        assert_says(
            &shell.fails(&format!("{} --dry-run", apply(&format!("{first}{rest}"))), code),
            told,
        );
    }
    // This topic is valid only with the default that the same file sets.
    shell.ok(&apply("[configs]\nthalweg.remote.storage.default = true\nlog.retention.ms = '30d'\n[[topics]]\nname = 'z'\nconfigs.local.retention.ms = '8d'"));
}

#[test]
fn nothing_is_lost_that_the_file_does_not_name() {
    let Some((_server, shell)) = Shell::standalone(&[]) else { return };
    let directory = tempfile::tempdir().unwrap();
    let apply = |text: &str| format!("apply {} --prune", saved(directory.path(), text));
    let topic = "[[topics]]\nname = 'a'\nconfigs.remote.log.delete.on.disable = true\n";
    let tiered = format!("{topic}[configs]\nthalweg.remote.storage.default = true\n");
    shell.ok(&apply(&tiered));
    for only in ["", "--only topics"] {
        assert_eq!(shell.ok(&format!("{} {only}", apply(&tiered))), "nothing to change\n");
    }
    let held = "remote.storage.enable true -> (unset)\"; add --accept-data-loss";
    assert_says(&shell.fails(&apply(topic), 1), held);
    assert_says(&shell.fails(&format!("{} --dry-run", apply(topic)), 0), held);

    let shielded =
        tiered.replace("[configs]", "configs.retention.ms = -1\n[configs]\nlog.retention.ms = 1");
    assert!(shell.ok(&apply(&shielded)).starts_with("done     change topic a, retention.ms"));

    let rule = |host| {
        format!("{shielded}[[rules]]\nprincipal = '*'\ndeny = 'all'\ntopic = 'a'\nhost = '{host}'")
    };
    shell.ok(&apply(&rule("10.0.0.1")));
    assert_eq!(shell.ok(&apply(&rule("10.0.0.1/32"))), "nothing to change\n");
}

#[test]
fn the_defaults_in_the_settings_of_brokers_come_along() {
    let settings = [("broker.log.retention_ms", "2592000000"), ("broker.num_partitions", "2")];
    let Some((server, shell)) = Shell::standalone(&settings) else { return };
    shell.ok("topic create t");
    let export = format!("export --kafka {}", server.kafka());
    let all = shell.ok(&export);
    assert_says(&all, "[configs]\n\"log.retention.ms\" = \"2592000000\"\n");
    assert_says(
        &all,
        "# Left out: brokers' num.partitions=2: see the setting broker.num_partitions",
    );
    assert_says(
        &shell.ok(&format!("{export} --only topics")),
        "configs.\"retention.ms\" = \"2592000000\"",
    );
}

#[test]
#[ignore = "starts Apache Kafka"]
fn what_is_set_up_in_apache_kafka_moves_in() {
    let test = "manifest::kafka";
    let settings = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS"),
        ("log.roll.hours", "2"),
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
    assert_says(&file, "super.users");
    assert!(!exported.contains("min.insync.replicas"), "{exported}");
    for moved in [
        "\"log.retention.ms\" = \"9000\"",
        "\"log.roll.ms\" = \"7200000\"",
        "partitions = 2",
        "configs.\"retention.ms\" = \"5000\"",
        "allow = [\"Read\"]\ntopic = \"t\"\nprefix = true",
        "user = \"*\"\nproducer_byte_rate = 1024",
    ] {
        assert_says(&exported, moved);
    }
}
