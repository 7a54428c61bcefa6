//! A mirror's copier and commands, with the permissions of the reference's table on both sides.

use thalweg_testkit::{Server, Watched, finish, wait_until};

use super::stage::{ADMIN, BLIND, SEEING, Stage};
use super::{CLUSTER, OPERATE, READ, TOPICS};
use crate::shell::{Shell, assert_says};

const AT_THE_SOURCE: [&str; 3] = [
    "read,describe-configs --topic *",
    "describe,describe-configs --group *",
    "describe,describe-configs --cluster",
];
const HERE: [&str; 5] = [
    "write --topic dlq.workers",
    "create,read,alter,alter-configs --topic *",
    "read,alter-configs --group *",
    "alter-configs --cluster",
    OPERATE,
];

/// It has no way back, which only Apache Kafka can take.
#[test]
fn a_whole_mirror_needs_only_the_documented_permissions() {
    let (Some(source), Some(stage)) = (Stage::with_kafka_login(), Stage::empty()) else { return };
    let produce = |topic| {
        source.admin(&format!("produce {topic} --create-topic --file {}", source.write("one", "1")))
    };
    for topic in ["orders", "secret", "left-out"] {
        produce(topic);
    }
    for line in [
        "group reset billing --to latest --topic orders --topic secret",
        "group reset secret-readers --to latest --topic orders",
        "queue create workers --topic orders",
        "config set group workers share.record.lock.duration.ms=54321",
        "config set topic orders retention.ms=86400000",
        &format!("user add copier --new-password-file {}", source.path("password")),
    ] {
        source.admin(line);
    }
    AT_THE_SOURCE.iter().for_each(|grant| _ = source.admin(&format!("acl allow copier {grant}")));
    let file = stage.write("mirror.toml", &file_for(&source.server));
    let mirror = |line: &str| format!("mirror {}", line.replace("FILE", &file));

    stage.with(&HERE, || {
        let plan = stage.run(SEEING, &mirror("plan FILE"), 0);
        assert!(plan.contains("orders") && !plan.contains("left-out"), "{plan}");
        // This comes before the copier starts, because the copier would lose the permission too.
        stage.without(OPERATE, || {
            for dry in ["--dry-run", ""] {
                let sync = mirror(&format!("sync FILE billing --timeout 3s {dry}"));
                assert_says(&stage.run(SEEING, &sync, 1), "lacks Alter");
            }
        });
        let copier = Watched::start(&mut stage.command(SEEING, &mirror("run FILE")));
        wait_until("a round is complete", || {
            let topics = stage.admin_json("mirror status")["topics"].clone();
            (0..3).all(|index| topics[index]["recovery_point_ms"].is_i64())
        });
        assert_says(&stage.whole(&mirror("verify FILE")), "secret: equal");
        assert_says(&stage.admin("acl list copier"), "copier");
        assert_says(&stage.admin("config describe group workers"), "54321");
        assert_eq!(stage.admin_json("mirror status")["problems"], serde_json::json!([]));

        hand_over(&stage, &mirror);
        stage.whole(&mirror("promote FILE --all --producers-stopped"));
        produce("secret");
        stage.any_name(BLIND, &mirror("finish FILE secret"), 1);
        let finish_all = mirror("finish FILE --all");
        assert_says(&stage.any_name(BLIND, &finish_all, 1), "lacks Describe on group");
        source.admin("group delete secret-readers");
        stage.admin("group delete secret-readers");
        assert_says(&stage.run(BLIND, &finish_all, 0), "hide some mirror topics");
        assert_says(&stage.run(SEEING, &finish_all, 1), "mirror rescue");
        let rescue = mirror("rescue FILE --all --accept-repeats");
        for dry in ["--dry-run", ""] {
            assert_says(&stage.run(SEEING, &format!("{rescue} {dry}"), 1), "lacks Write");
        }
        stage.with(&["write --topic *"], || stage.whole(&rescue));
        assert_eq!(stage.admin("consume secret"), "1\n1\n");
        assert_says(&stage.whole(&finish_all), "orders, secret");

        stage.whole(&mirror("demote FILE --all"));
        stage.with(&["delete --topic *"], || {
            stage.whole(&mirror("recopy FILE orders --accept-data-loss"))
        });
        wait_until("it is copied again", || {
            finish(&mut stage.command(ADMIN, "consume orders"), b"").stdout == b"1\n"
        });
        assert!(!copier.log().contains("AUTHORIZATION"), "{}", copier.log());
    });
}

fn file_for(source: &Server) -> String {
    format!(
        r#"topics = ["orders", "secret", "dlq.workers", "left-out"]
        exclude_topics = ["left-out"]
        [source]
        bootstrap = "{}"
        security_protocol = "SASL_PLAINTEXT"
        user = "copier"
        password_file = "password""#,
        source.kafka()
    )
}

fn hand_over(stage: &Stage, mirror: &impl Fn(&str) -> String) {
    let owned = || stage.admin_json("mirror status")["owned_here"].to_string();
    for dry in ["--dry-run", ""] {
        let sync = mirror(&format!("sync FILE billing --timeout 3s {dry}"));
        // The source has told this user the name.
        let said = stage.any_name(BLIND, &sync, 1);
        assert_says(&said, "hidden by your permissions");
        assert_says(&said, "nothing was changed");
    }
    assert_eq!(owned(), "[]");
    stage.whole(&mirror("sync FILE billing secret-readers"));
    assert_eq!(owned(), r#"["group billing","group secret-readers"]"#);
    assert_eq!(stage.admin("group offsets billing"), "orders,0,1\nsecret,0,1\n");
}

#[test]
fn a_problem_names_no_hidden_topic() {
    let (Some((source, shell)), Some(stage)) = (Shell::standalone(&[]), Stage::empty()) else {
        return;
    };
    for topic in ["orders", "secret"] {
        shell.ok(&format!("topic create {topic}"));
        stage.admin(&format!("topic create {topic}"));
    }
    shell.ok("topic create secret-copy");
    let file = format!("topics = [\"*\"]\n[source]\nbootstrap = \"{}\"\n", source.kafka());
    let run = format!("mirror run {}", stage.write("mirror.toml", &file));
    let _copier = Watched::start(&mut stage.command(ADMIN, &run));
    stage.with(&[CLUSTER, TOPICS], || {
        let [seeing, blind] = [SEEING, BLIND].map(|user| stage.log_in(user));
        wait_until("the console has the problems", || {
            let page = stage.page(&seeing, "/mirrors");
            page.contains("secret is not copied") && page.contains("secret-copy")
        });
        assert_says(&stage.whole("mirror status"), "topic secret");

        let status = stage.run(BLIND, "mirror status", 0);
        assert_says(&status, "problem: a copier has a problem with a topic that your permissions");
        let page = stage.page(&blind, "/mirrors");
        assert_says(&page, "Your permissions hide some mirror topics");
        let doctor = stage.doctor(BLIND);
        let of_mirrors = doctor.lines().filter(|it| it.contains(" mirrors ")).collect();
        for said in [status, page, of_mirrors] {
            assert!(said.contains("orders is not copied") && !said.contains("secret"), "{said}");
        }
        let first = stage.page(&blind, "/");
        assert!(first.contains("orders is not") && !first.contains("secret is not"), "{first}");
    });
}

pub(super) fn hidden_topic(stage: &Stage) {
    let Some((source, shell)) = Shell::standalone(&[]) else { return };
    shell.ok("topic create secret-copy --partitions 1");
    stage.create_mirror("secret-copy");
    let file = format!("topics = [\"*\"]\n[source]\nbootstrap = \"{}\"\n", source.kafka());
    let file = stage.write("mirror.toml", &file);
    stage.with(&[OPERATE, READ], || {
        stage.tells("mirror status", "hide some mirror topics");
        for command in ["verify", "promote --all", "demote --all", "rescue --all"] {
            let line = format!("mirror {command} {file}");
            assert_says(&stage.any_name(BLIND, &line, 1), "hidden by your permissions");
            assert!(!stage.run(SEEING, &line, 1).contains("permissions"), "{line}");
        }
    });
}
