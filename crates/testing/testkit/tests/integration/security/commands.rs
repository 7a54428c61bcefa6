//! The command line on a secured server: the documents' walk-through, logins as people store them, and users, rules and roles.

use std::fs;
use std::net::SocketAddr;
use std::process::Command;

use serde_json::{Value, json};
use thalweg_testkit::documents::{Shell, repository, script};
use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, Issuer, SecureServer};
use thalweg_testkit::{Finished, Grpcurl, finish, kcat, wait_until};

const PASSWORD: &str = "plänted pass:word";

struct Terminal(SecureServer);

impl Terminal {
    fn command(&self, user: &str, line: &str) -> Command {
        let password = if user == ADMIN { ADMIN_PASSWORD } else { PASSWORD };
        self.0.command(user, password, &line.split(' ').collect::<Vec<_>>())
    }

    fn run(&self, user: &str, line: &str) -> Finished {
        finish(&mut self.command(user, line), format!("{PASSWORD}\n").as_bytes())
    }

    /// What the admin's command prints as JSON.
    fn json(&self, line: &str) -> Value {
        let said = self.run(ADMIN, &format!("{line} --output json")).expect_success();
        serde_json::from_str(&said).expect("JSON")
    }

    #[track_caller]
    fn refused(&self, user: &str, line: &str, reason: &str) -> String {
        let said = self.run(user, line).expect_failure();
        assert!(said.contains(reason), "{line}: {said}");
        said
    }

    /// Runs the command that a refusal ends with, as a shell reads it.
    fn follow_advice(&self, refusal: &str) {
        let line = refusal.lines().find_map(|line| line.split_once(": thalweg acl "));
        let admin = self.command(ADMIN, "");
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("\"$0\" acl {}", line.expect("advice").1)]);
        shell.arg(admin.get_program());
        shell.envs(admin.get_envs().filter_map(|(name, value)| Some((name, value?))));
        finish(&mut shell, b"").expect_success();
    }
}

#[test]
fn the_walk_through_leads_from_nothing_to_rights_and_an_audit_log() {
    let test = "security::walk-through";
    let nowhere = SocketAddr::from(([127, 0, 0, 1], 1));
    let (Some(shell), Some(_), Some(_)) =
        (Shell::open(test), kcat(nowhere, test), Grpcurl::find(nowhere, test))
    else {
        return;
    };
    let token = Issuer(1).token("carol", &json!({ "groups": ["finance"] }));
    fs::write(shell.directory().join("keys.json"), Issuer(1).keys()).unwrap();
    fs::write(shell.directory().join("carol.token"), &token).unwrap();
    let pages = ["security", "authorization", "audit"]
        .map(|page| script(&format!("docs/guides/{page}.md"), "secure"));
    // Failures are shown too, but not the shell's trace.
    let start =
        "PATH=$PATH:$CLIENTS HOME=$PWD; unset XDG_CONFIG_HOME; exec 3>&2 2>&1; BASH_XTRACEFD=3";
    let clients = repository().join("target/clients");
    let said =
        shell.run(&format!("{start}\n{}", pages.concat()), &[("CLIENTS", clients.as_os_str())]);

    // kcat with three mechanisms, the profile, and the rehearsal.
    assert_eq!(said.lines().filter(|line| *line == "first").count(), 5, "{said}");
    for expected in [
        script("docs/guides/security.md", "refusal").trim_end(),
        "\"principal\": \"User:alice\"",
        "\"principal\": \"User:carol\"",
        "User:carol  token",
        "the audit log is intact",
    ] {
        assert!(said.contains(expected), "{expected}: {said}");
    }
    let read = |name| fs::read_to_string(shell.directory().join(name)).unwrap();
    for secret in [token, read("alice.password"), read("secrets/admin.password")] {
        assert!(!said.contains(secret.trim()), "a command or the server printed a secret");
    }
}

#[test]
fn an_operator_manages_users_and_rights() {
    let Some(server) = SecureServer::start("security::commands") else { return };
    let terminal = Terminal(server);
    terminal.run(ADMIN, "user add ann").expect_success();
    terminal.run(ADMIN, "topic create orders").expect_success();
    passwords_work_as_people_save_them(&terminal);
    refusals_name_the_command_that_helps(&terminal);
    a_rehearsal_suggests_what_kafka_clients_need(&terminal);
    a_transactional_producer_works_after_one_piece_of_advice(&terminal);
    a_deleted_user_leaves_no_rights_behind(&terminal);
    a_refused_deletion_leaves_every_credential(&terminal);

    let audit = terminal.run(ADMIN, "consume __audit").expect_success();
    for text in [audit, terminal.0.server.whole_log()] {
        assert!(!text.contains("pass:word") && !text.contains(ADMIN_PASSWORD));
    }
}

fn passwords_work_as_people_save_them(terminal: &Terminal) {
    let file = terminal.0.files.path("saved");
    let whoami = |bytes: &[u8]| {
        fs::write(&file, bytes).expect("the folder is ours");
        finish(terminal.command("ann", "whoami").args(["--password-file", &file]), b"")
    };
    let marked = format!("\u{feff}{PASSWORD}\r\n");
    let wide: Vec<_> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [marked.as_bytes(), &wide] {
        assert!(whoami(bytes).expect_success().contains("User:ann"));
    }
    assert!(whoami(format!("\"{PASSWORD}\"").as_bytes()).expect_failure().contains("quotes"));
    assert!(whoami(b"another").expect_failure().contains("SASL_AUTHENTICATION_FAILED"));

    for (removed, advice) in [
        (&["PASSWORD_FILE"][..], "use --password-file"),
        (&["PASSWORD_FILE", "USER"], "with --user"),
    ] {
        let mut command = terminal.command("ann", "topic list");
        for name in removed {
            command.env_remove(format!("THALWEG_{name}"));
        }
        let said = finish(&mut command, b"").expect_failure();
        assert!(said.contains(advice), "{said}");
    }
    terminal.refused(ADMIN, "user add ann", "exists already");
    terminal.refused(ADMIN, "user passwd nobody", "no user \"nobody\"");
}

fn refusals_name_the_command_that_helps(terminal: &Terminal) {
    // Ann may learn about herself, and about nobody else.
    terminal.refused("ann", "acl explain ann read --topic orders", "refuse 1 of 1");
    terminal.refused(
        "ann",
        "acl explain admin read --topic orders",
        "lacks Describe on the cluster",
    );
    let explained =
        finish(&mut terminal.command(ADMIN, "acl explain Role:admin alter --cluster"), b"");
    assert!(explained.expect_success().contains("the role admin"));
    terminal.refused("ann", "acl allow ann all --cluster", "lacks Alter on the cluster");
    terminal.refused("ann", "produce orders", "acl allow User:ann Write --topic orders");
    terminal.refused("ann", "consume orders", "acl allow User:ann Read --topic orders");
    terminal.refused(ADMIN, "acl deny ann all --topic * --prefix", "a prefix is no pattern");
    terminal.refused("ann", "audit list", "lacks Read on topic \"__audit\"");

    terminal.follow_advice(&terminal.refused("ann", "doctor", "no ACL allows it"));
    assert!(terminal.run("ann", "user list").expect_success().contains("ann"));
    let doctor = terminal.run("ann", "doctor");
    assert!(doctor.stdout.starts_with(b"SEVERITY"), "{}", doctor.stderr);

    terminal.json("role add staff ann");
    terminal.json("acl deny Role:staff all --cluster --host 127.0.0.0/8");
    terminal.follow_advice(&terminal.refused("ann", "user list", "deny Role:staff All"));
    terminal.run("ann", "user list").expect_success();
    terminal.refused(ADMIN, "acl remove Role:staff all --cluster --deny", "1 of 1 not found");
}

fn a_rehearsal_suggests_what_kafka_clients_need(terminal: &Terminal) {
    let SecureServer { server, files } = &terminal.0;
    let kcat = || files.kcat(server.kafka(), "security::rehearsal", "ann", PASSWORD);
    let Some(_) = kcat() else { return };
    let work = |record: &str| {
        let produce = ["-P", "-t", "orders", "-X", "enable.idempotence=true"];
        finish(kcat().expect("it was found").args(produce), record.as_bytes()).expect_success();
        let consume = ["-X", "auto.offset.reset=earliest", "-c", "1", "-G", "billing", "orders"];
        assert_eq!(
            finish(kcat().expect("it was found").args(consume), b"").expect_success(),
            record
        );
    };
    terminal.json("acl mode rehearse");
    work("rehearsed\n");
    let mut suggested = Vec::new();
    wait_until("the group's events are written", || {
        let rules = terminal.json("acl suggest ann");
        let name = |one: &Value| format!("{} {}", one["rule"]["operation"], one["rule"]["name"]);
        suggested = rules
            .as_array()
            .expect("a list")
            .iter()
            .map(|one| name(one).replace('"', ""))
            .collect();
        suggested.len() >= 3 && suggested.contains(&"Read orders".to_owned())
    });
    assert_eq!(suggested, ["Read orders", "Write orders", "Read billing"]);
    terminal.json("acl suggest ann --apply");
    assert_eq!(terminal.json("acl suggest ann"), json!([]));
    assert_eq!(
        terminal.json("acl mode on"),
        json!({ "mode": "on", "allow_everyone_if_no_acl_found": false })
    );
    work("enforced\n");
    terminal.refused("ann", "topic delete orders", "failed");
}

fn a_transactional_producer_works_after_one_piece_of_advice(terminal: &Terminal) {
    let SecureServer { server, files } = &terminal.0;
    let produce = |id: &str| {
        let mut kcat = files.kcat(server.kafka(), "security::transactional", "ann", PASSWORD)?;
        kcat.args(["-P", "-t", "orders", "-X", &format!("transactional.id={id}")]);
        Some(finish(&mut kcat, b"paid\n"))
    };
    let Some(refused) = produce("billing-0") else { return };
    // kcat puts the error's code behind the server's message.
    terminal.follow_advice(&refused.expect_failure().replace(" (", "\n"));
    // The program's next instance has another id.
    produce("billing-1").expect("it was found").expect_success();
    produce("shipping-0").expect("it was found").expect_failure();
}

fn a_deleted_user_leaves_no_rights_behind(terminal: &Terminal) {
    terminal.json("user delete ann --keep-rights");
    terminal.refused("ann", "whoami", "SASL_AUTHENTICATION_FAILED");
    terminal.json("user add ann");
    terminal.run("ann", "user list").expect_success();

    assert_eq!(terminal.json("user delete ann")["left_roles"], json!(["staff"]));
    assert_eq!(terminal.json("acl list ann"), json!([]));
    assert_eq!(terminal.json("role list"), json!([{ "name": "admin", "members": ["User:admin"] }]));
}

fn a_refused_deletion_leaves_every_credential(terminal: &Terminal) {
    let before = terminal.json("user list");
    terminal.refused(ADMIN, "user delete admin --keep-rights", "would leave no admin");
    assert_eq!(terminal.json("user list"), before);
}

#[test]
fn an_admin_opens_what_no_rule_names_and_any_rule_closes_it() {
    let test = "security::open";
    let Some(server) = SecureServer::start(test) else { return };
    let terminal = Terminal(server);
    let allow_everyone = |value| format!("acl mode --allow-everyone-if-no-acl-found {value}");
    for line in [
        "user add ann",
        "topic create free",
        "topic create pay.cards",
        "topic create salaries",
        "acl allow Role:payers write --topic pay. --prefix",
        "acl deny bob delete --topic salaries --host 192.0.2.1",
    ] {
        terminal.run(ADMIN, line).expect_success();
    }
    terminal.refused("ann", "produce free", "no ACL allows it");
    terminal.refused(ADMIN, "config set cluster allow.everyone.if.no.acl.found=true", "acl mode");

    let warning = terminal.run(ADMIN, &allow_everyone(true)).stderr;
    terminal.run("ann", "user list").expect_success();
    terminal.refused("ann", &allow_everyone(false), "only a member of the role admin");
    terminal.run("ann", "cluster recover").expect_success();
    terminal.refused("ann", "cluster recover --execute", "only an admin may recover");
    terminal.run(ADMIN, "cluster recover --execute").expect_success();
    terminal.follow_advice(&warning);
    terminal.refused("ann", "user list", "lacks Describe on the cluster");
    assert_eq!(terminal.run(ADMIN, "acl mode").stderr, "");

    terminal.run("ann", "produce free").expect_success();
    terminal.refused("ann", "produce pay.cards", "no ACL allows it");
    let explained = terminal.run("ann", "acl explain ann read --topic free").expect_success();
    assert!(explained.contains("no ACL names it"), "{explained}");
    let SecureServer { server, files } = &terminal.0;
    let kcat = || files.kcat(server.kafka(), test, "ann", PASSWORD);
    if let Some((mut list, mut produce)) = kcat().zip(kcat()) {
        let listed = finish(list.arg("-L"), b"").expect_success();
        let shown = ["free", "pay.cards", "salaries"].map(|topic| listed.contains(topic));
        assert_eq!(shown, [true, false, false], "{listed}");
        produce.args(["-P", "-t", "free", "-X", "enable.idempotence=true"]);
        finish(&mut produce, b"open\n").expect_success();
    }

    terminal.json("acl allow bob read --topic *");
    terminal.refused("ann", "produce free", "no ACL allows it");
    terminal.json("acl remove bob read --topic *");
    terminal.run("ann", "produce free").expect_success();
    terminal.json(&allow_everyone(false));
    assert_eq!(terminal.run(ADMIN, "acl mode").expect_success(), "MODE\non\n");
    terminal.refused("ann", "produce free", "no ACL allows it");
    wait_until("the refusal and both changes are in the audit log", || {
        let events = terminal.run(ADMIN, "audit list").expect_success();
        events.matches("set-allow-everyone").count() == 3
    });
}

#[test]
fn a_plan_that_changes_rights_passes_only_if_it_can_be_carried_out() {
    let Some(terminal) = SecureServer::start("security::apply").map(Terminal) else { return };
    let file = tempfile::NamedTempFile::new().unwrap();
    let apply = |text: &str, flags: &str| {
        fs::write(&file, text).unwrap();
        format!("apply {} {flags}", file.path().display())
    };
    terminal.json("user add ci");
    terminal.json("acl allow ci describe,describe-configs --topic * --cluster");
    let topic = "[[topics]]\nname = 'orders'\n";
    let reviewed = terminal.run("ci", &apply(topic, "--dry-run"));
    assert!(reviewed.stderr.contains("you may not take 1 step"), "{}", reviewed.stderr);
    assert_eq!(reviewed.expect_success(), "planned  create topic orders\n");
    terminal.refused(ADMIN, &apply(topic, "--prune --dry-run"), "this would leave no admin");

    terminal.json("acl allow ci alter,create --cluster");
    let deny = "[[rules]]\nprincipal = '*'\ndeny = 'create'\ncluster = true";
    terminal.refused(
        "ci",
        &apply(&format!("{topic}{deny}"), "--dry-run"),
        "after the steps before it",
    );
    let admins = "[[roles]]\nname = 'admin'\nmembers = 'ci'";
    terminal.refused("ci", &apply(admins, "--dry-run"), "only a member of the role admin");

    // The admin resigns only when all else is done.
    terminal.json("role add staff zoe");
    let done = terminal.run(ADMIN, &apply(admins, "--prune --only roles")).expect_success();
    assert!(done.ends_with(&format!("remove User:{ADMIN} from role admin\n")), "{done}");
}
