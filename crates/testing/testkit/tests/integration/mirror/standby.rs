//! The commands of `docs/guides/standby.md`, from its first to its last.

use std::ffi::OsStr;
use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use thalweg_testkit::documents::{Shell, script};
use thalweg_testkit::history::Clock;
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, Files, SecureServer};
use thalweg_testkit::{Client, Library, Operator, Program, Watched, finish, wait_until};

use super::{
    assert_refused, assert_same, assert_says, file_of, lines, produce, status, wait_copied,
    wait_for_status,
};

const PAGE: &str = "docs/guides/standby.md";

const MIRROR_PASSWORD: &str = "planted-mirror-password";

/// A secured cluster, as its admin reaches it.
struct Site(SecureServer);

/// A reader's terminal, with the page's profiles and files.
struct Terminal(Shell);

impl Site {
    fn start(test: &str) -> Option<Self> {
        // The client with transactions does not log in.
        let open = ("broker.kafka.listeners", "open=PLAINTEXT://127.0.0.1:0");
        let settings = [open, ("operations.protocol", "SASL_SSL")];
        let site = Self(SecureServer::start_with(test, Files::new(test)?, &settings)?);
        let password = site.0.files.write("mirror.password", MIRROR_PASSWORD);
        site.ok(&format!("user add mirror --new-password-file {password}"));
        Some(site)
    }
}

impl Operator for Site {
    fn command_of(&self, line: &str) -> Command {
        self.0.command(ADMIN, ADMIN_PASSWORD, &Vec::from_iter(line.split_whitespace()))
    }
}

impl Terminal {
    fn open(test: &str, sites: [(&str, &Site); 2]) -> Option<Self> {
        let (shell, mut profiles, mut roots) = (Shell::open(test)?, String::new(), String::new());
        let write = |name: &str, text: &str| fs::write(shell.directory().join(name), text).unwrap();
        for (name, Site(SecureServer { server, files })) in sites {
            profiles += &format!(
                "[{name}]\nbootstrap = \"https://{}\"\nca = \"../ca.pem\"\n\
                 user = \"{ADMIN}\"\npassword_file = \"../admin.password\"\n",
                server.grpc()
            );
            roots += &fs::read_to_string(files.path("ca.pem")).unwrap();
            let file = file_of(PAGE, "from-east.toml")
                .replace("east:9092", &server.kafka().to_string())
                .replace("east:50051", &server.grpc().to_string())
                .replace("east:8080", &server.http().to_string());
            write(&format!("from-{name}.toml"), &file);
        }
        fs::create_dir(shell.directory().join("thalweg")).unwrap();
        write("thalweg/profiles.toml", &profiles);
        write("ca.pem", &roots);
        write("admin.password", ADMIN_PASSWORD);
        write("mirror.password", MIRROR_PASSWORD);
        Some(Self(shell))
    }

    /// The variable that leads to the profiles.
    fn profiles(&self) -> (&str, &OsStr) {
        ("XDG_CONFIG_HOME", self.0.directory().as_os_str())
    }

    fn run(&self, script: &str) -> String {
        self.0.run(script, &[self.profiles()])
    }

    /// Follows a block whose last line starts a copier.
    fn start_copier(&self, tag: &str) -> Watched {
        let block = format!("\n{}", script(PAGE, tag));
        let (before, last) = block.rsplit_once("\nthalweg ").unwrap();
        self.run(before);
        let mut copier = Command::new(self.0.program());
        copier.args(last.split_whitespace()).current_dir(self.0.directory());
        Watched::start(copier.envs([self.profiles()]))
    }
}

/// Adds a schema with one field, and returns its id.
fn add_schema(cluster: &Site, field: &str) -> i64 {
    let fields = [json!({ "name": field, "type": "long", "default": 0 })];
    let schema = json!({ "type": "record", "name": "Order", "fields": fields }).to_string();
    let mut command = cluster.command_of("schema add orders-value - --type avro");
    finish(&mut command, schema.as_bytes()).expect_success();
    schemas(cluster).last().unwrap()["id"].as_i64().unwrap()
}

fn schemas(cluster: &Site) -> Vec<Value> {
    cluster.json("schema list orders-value")
}

/// The next record of the group `billing`, which then commits it.
fn next_of_group(cluster: &Site) -> String {
    cluster.ok("consume orders --group billing --count 1")
}

#[test]
fn a_standby_takes_over_as_planned_and_after_a_disaster() {
    let test = "mirror: standby";
    let Some(client) = Client::find(Library::Librdkafka, test) else { return };
    let (Some(east), Some(mut west)) = (Site::start(test), Site::start(test)) else { return };
    let Some(terminal) = Terminal::open(test, [("east", &east), ("west", &west)]) else { return };
    east.ok("acl allow mirror read,describe-configs --topic *");
    east.ok("acl allow mirror describe,describe-configs --group * --cluster");
    east.ok("acl allow ANONYMOUS all --topic * --group payer --transactional-id payer");
    east.ok("acl allow Role:shop produce --topic orders");
    east.ok("role add shop alice");
    east.ok("quota set --for-user alice producer_byte_rate=10MB");
    west.ok("acl allow mallory produce --topic orders");
    add_schema(&east, "first");
    produce(&east, "orders", 0..5);
    produce(&east, "payments", 0..5);
    assert_eq!(next_of_group(&east), "0\n");

    let copier = terminal.start_copier("set-up");
    wait_copied(&west, "orders", 5);
    wait_copied(&west, "payments", 5);
    for line in ["acl list", "role list", "quota list"] {
        assert_eq!(west.ok(line), east.ok(line));
    }
    west.ok("acl explain alice produce --topic orders");

    // The switch must bring along what no round has seen yet.
    add_schema(&east, "second");
    produce(&east, "orders", 5..8);
    assert_eq!(next_of_group(&east), "1\n");
    terminal.run(&script(PAGE, "switch"));
    drop(copier);
    assert_same(&east, &west, "orders");
    assert_eq!(schemas(&west), schemas(&east));
    assert_refused(&east, "produce orders", &["POLICY_VIOLATION"]);
    assert_eq!(next_of_group(&west), "2\n");

    add_schema(&west, "third");
    produce(&west, "orders", 8..10);
    let (begun, copier) = (super::kafka_source::now_ms(), terminal.start_copier("reverse"));
    wait_until("east has a new recovery point", || {
        status(&east, "orders")["recovery_point_ms"].as_i64() > Some(begun)
    });
    assert_same(&west, &east, "orders");
    assert_eq!(schemas(&east), schemas(&west));

    let mut command =
        client.command(west.0.server.listener("open"), "transact", &["payer", "payments"]);
    let mut payer = Program::start("payer", &mut command, Clock::new());
    payer.say("send orders 0 open");
    assert_eq!(payer.ask("poll").1, "polled");
    wait_copied(&east, "orders", 11);
    drop((payer, copier));
    produce(&west, "orders", 100..110);
    let lost_id = add_schema(&west, "lost");
    assert_eq!(west.ok("consume orders --group billing --count 5"), lines(3..8));
    west.0.server.kill();

    assert_says(&terminal.run(&script(PAGE, "disaster")), &["orders: its recovery point is"]);
    assert_eq!(next_of_group(&east), "3\n");
    assert!(add_schema(&east, "fourth") > lost_id);
    produce(&east, "orders", 10..12);
    // The abort marker has offset 11. Had the transaction stayed open, no later record would be read.
    assert_eq!(east.ok("consume orders --isolation read-committed"), lines(0..12));
    assert_eq!(
        east.ok("consume orders --from 10 --isolation read-uncommitted --format %o:%s,"),
        "10:open,12:10,13:11,"
    );

    west.0.server.restart();
    west.end_offset("orders", 0);
    west.ok("txn abort payer --accept-data-loss");
    produce(&east, "payments", 5..7);
    let _copier = terminal.start_copier("return");
    wait_copied(&west, "payments", 7);
    wait_for_status(&west, "mirror recopy");
    assert!(west.ok("consume orders").ends_with(&lines(100..110)));
    terminal.run(&script(PAGE, "recopy"));
    wait_copied(&west, "orders", 14);
    for topic in ["orders", "payments"] {
        assert_same(&east, &west, topic);
    }
    wait_until("the group is where its owner has it", || {
        west.ok("group offsets billing") == east.ok("group offsets billing")
    });

    wait_for_status(&west, "schema import --from URL --accept-data-loss");
    let refusal = terminal.run(
        "! thalweg --profile west mirror promote from-east.toml --all --producers-stopped 2>&1",
    );
    assert_says(&refusal, &["version 4 of orders-value", "nothing was promoted"]);
    assert_eq!(schemas(&west).last().unwrap()["id"], lost_id);
    // The shell would replace a loopback address in a script.
    let registry = east.0.server.http().to_string();
    let import = script(PAGE, "schemas").replace("east:8080", "$REGISTRY");
    terminal.0.run(&import, &[terminal.profiles(), ("REGISTRY", registry.as_ref())]);
    assert_eq!(schemas(&west), schemas(&east));
}

#[test]
fn a_promotion_names_who_may_still_write_and_how_the_acls_differ() {
    let test = "mirror: ACLs";
    let (Some(east), Some(west)) = (Site::start(test), Site::start(test)) else { return };
    let Some(terminal) = Terminal::open(test, [("east", &east), ("west", &west)]) else { return };
    let path = terminal.0.directory().join("from-east.toml");
    fs::write(&path, fs::read_to_string(&path).unwrap().replace("\"follow\"", "\"once\"")).unwrap();
    east.ok("acl allow mirror read,describe-configs --topic *");
    east.ok("acl allow mirror describe,describe-configs --group * --cluster");
    east.ok("acl allow departed write --topic orders");
    ["orders", "payments"].iter().for_each(|topic| produce(&east, topic, 0..1));
    let _copier = Watched::start(&mut west.command_of(&format!("mirror run {}", path.display())));
    wait_copied(&west, "orders", 1);
    east.ok("acl remove departed write --topic orders");
    east.ok("acl allow newcomer write --topic ord --prefix");
    east.ok("acl allow banned write --topic *");
    east.ok("acl deny banned write --topic orders");
    east.ok("acl allow bystander write --topic payments");

    let line = format!("mirror promote {} orders --producers-stopped --dry-run", path.display());
    let done = finish(&mut west.command_of(&line), b"");
    let parts = [
        "at the source: super users, User:newcomer; take Write away",
        "only here: allow User:departed Write",
        "only at the source: allow User:newcomer Write",
    ];
    assert_says(&done.stderr, &parts);
    assert!(!done.stderr.contains("stop following"), "{}", done.stderr);
    done.expect_success();
}

#[test]
fn by_default_a_reader_that_the_source_turns_away_is_turned_away_here_too() {
    let test = "mirror: revoked ACLs";
    let (Some(east), Some(west)) = (Site::start(test), Site::start(test)) else { return };
    let Some(terminal) = Terminal::open(test, [("east", &east), ("west", &west)]) else { return };
    let path = terminal.0.directory().join("from-east.toml");
    fs::write(&path, fs::read_to_string(&path).unwrap().replace("acls = \"follow\"", "")).unwrap();
    east.ok("acl allow mirror read,describe-configs --topic *");
    east.ok("acl allow mirror describe,describe-configs --group * --cluster");
    for principal in ["departed", "late", "Role:staff"] {
        east.ok(&format!("acl allow {principal} read --topic orders"));
    }
    east.ok("acl allow app write --topic orders");
    east.ok("role add staff former");
    ["orders", "payments"].iter().for_each(|topic| produce(&east, topic, 0..1));
    let start = || Watched::start(&mut west.command_of(&format!("mirror run {}", path.display())));
    let may = |who: &str, operation: &str| {
        let line = format!("acl explain {who} {operation} --topic orders");
        finish(&mut west.command_of(&line), b"").status.success()
    };
    let copier = start();
    wait_copied(&west, "orders", 1);
    assert!(may("departed", "read") && may("former", "read"));

    // The next copier knows only what the cluster has recorded.
    drop(copier);
    west.ok("acl allow trial read --topic orders");
    east.ok("acl remove departed read --topic orders");
    east.ok("role remove staff former");
    east.ok("acl remove app write --topic orders");
    let _copier = start();
    wait_until("the source's changes have arrived", || !may("former", "read"));
    assert!(!may("departed", "read"));
    assert!(may("trial", "read") && may("app", "write") && may("late", "read"));

    // A promotion takes a last look.
    east.ok("acl remove late read --topic orders");
    west.ok(&format!("mirror promote {} --all --producers-stopped", path.display()));
    assert!(!may("late", "read") && may("app", "write"));
}
