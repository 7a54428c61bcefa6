//! Commands that judge the whole, run by a user with exactly the documented permissions, and by one who cannot see everything.

mod brokers;
mod console;
mod dead_letters;
mod mirror;
mod stage;

use serde_json::json;
use thalweg_proto::admin::v1::admin_client::AdminClient;
use thalweg_proto::admin::v1::{ListGroupsRequest, ListTopicsRequest};
use thalweg_proto::registry::v1::registry_client::RegistryClient;
use thalweg_proto::registry::v1::{ListSubjectsRequest, ListVersionsRequest};

use crate::shell::{Shell, assert_says};
use stage::{BLIND, SEEING, Stage};

const CLUSTER: &str = "describe --cluster";
const OPERATE: &str = "alter --cluster";
const TOPICS: &str = "describe --topic *";
const GROUPS: &str = "describe --group *";
const IDS: &str = "describe --transactional-id *";
const READ: &str = "read --topic *";

#[test]
fn no_command_takes_the_part_that_its_user_sees_for_the_whole() {
    let Some(stage) = Stage::start() else { return };
    lists(&stage);
    groups(&stage);
    files(&stage);
    import(&stage);
    console::pages(&stage);
    transactions(&stage);
    cluster(&stage);
    erasure(&stage);
    mirror::hidden_topic(&stage);
}

fn lists(stage: &Stage) {
    stage.with(&[TOPICS, GROUPS, IDS], || {
        stage.tells("topic list", "hide some topics");
        stage.tells("topic list --deleted", "hide some deleted topics");
        stage.with(&["read --topic open", "read --group *"], || {
            stage.tells("consume --pattern op.*", "hide some topics, which are not read");
            for (user, is_told) in [(SEEING, false), (BLIND, true)] {
                let said =
                    stage.run(user, &format!("consume --pattern op.* --group {user} --count 1"), 0);
                assert_eq!(said.contains("hide some topics"), is_told, "{said}");
                stage.admin(&format!("group delete {user}"));
            }
        });
        stage.tells("group list", "hide some groups");
        stage.tells("txn list", "hide some transactional ids");
        stage.tells("schema list", "hide some subjects");

        // The answer must not depend on the page or the prefix, or it would spell out the hidden name.
        for (user, expected) in [(SEEING, false), (BLIND, true)] {
            for text in ["a", "secre", "z"].map(str::to_owned) {
                let flags = stage.call(async |channel| {
                    let mut admin = AdminClient::new(channel.clone());
                    let mut registry = RegistryClient::new(channel);
                    let (page_token, prefix) = (text.clone(), text.clone());
                    let topics = ListTopicsRequest { page_token, ..Default::default() };
                    let groups =
                        ListGroupsRequest { page_token: text.clone(), ..Default::default() };
                    let subjects = ListSubjectsRequest { prefix, ..Default::default() };
                    let versions =
                        ListVersionsRequest { prefix: text.clone(), ..Default::default() };
                    Ok([
                        admin.list_topics(stage::by(user, topics)).await?.get_ref().filtered,
                        admin.list_groups(stage::by(user, groups)).await?.get_ref().filtered,
                        registry.list_subjects(stage::by(user, subjects)).await?.get_ref().filtered,
                        registry.list_versions(stage::by(user, versions)).await?.get_ref().filtered,
                    ])
                });
                assert_eq!(flags, [Some(expected); 4], "{user} {text}");
            }
        }
    });
}

fn groups(stage: &Stage) {
    let partial = "hide some topics of group billing";
    stage.with(&[TOPICS, GROUPS], || {
        stage.tells("group lag", "hide some groups");
        stage.tells("group lag billing", partial);
        assert_says(&stage.run(BLIND, "group lag billing --output json", 0), "\"filtered\": true");
        stage.tells("group diagnose billing --watch 1ms", partial);
        stage.tells("group offsets billing", partial);
        stage.tells("queue list", "hide some topics of group workers");
    });
    let offsets = || stage.admin("group offsets billing");
    let (before, reset) = (offsets(), "group reset billing --to earliest");
    stage.with(&[TOPICS, "read --group billing", "read --topic open"], || {
        assert_says(&stage.run(SEEING, reset, 1), "nothing was changed");
    });
    stage.with(&[READ, "read --group *"], || {
        stage.refuses(reset, partial);
        stage.refuses("group reset copy --to-group billing", partial);
        assert_eq!(offsets(), before);
        stage.run(BLIND, &format!("{reset} --topic open"), 0);
        stage.whole(reset);
        assert_eq!(offsets(), "open,0,0\nsecret,0,0\n");
    });
    stage.with(&["alter --topic grown", GROUPS], || {
        let unchecked = "Not all groups could be checked";
        assert!(
            !stage.run(SEEING, "topic add-partitions grown --partitions 2", 0).contains(unchecked)
        );
        assert_says(&stage.run(BLIND, "topic add-partitions grown --partitions 3", 0), unchecked);
    });
}

fn files(stage: &Stage) {
    let only = "--only topics,groups,compatibility";
    stage.with(&["describe,describe-configs --topic *", "describe-configs --group *"], || {
        stage.whole(&format!("export {only}"));
        let exported = stage.run(BLIND, &format!("export {only}"), 0);
        for things in ["topics", "groups' configs", "subjects' settings"] {
            assert_says(&exported, &format!("# Left out: your permissions hide some {things}"));
        }
        let file = stage.write("seen.toml", &stage.output(BLIND, &format!("export {only}")));
        let compare = format!("apply {file} {only} --prune --dry-run --exit-code");
        assert_says(&stage.run(SEEING, &compare, 3), "secret");
        assert_says(&stage.run(BLIND, &compare, 0), "not everything is compared or pruned");
    });
    stage.with(&["alter-configs --topic open"], || {
        let file = stage.write("open.toml", "[[topics]]\nname = \"open\"\n");
        let told = stage.run(SEEING, &format!("apply {file}"), 2);
        assert_says(&told, "cannot see whether it exists, because you lack Describe on topic");
    });
}

fn import(stage: &Stage) {
    let Some((other, shell)) = Shell::standalone(&[]) else { return };
    shell.ok(&format!(
        "schema add secret-value {} --type avro",
        stage.write("other", r#""string""#)
    ));
    let import = format!("schema import --from http://{}/registry --force --finish", other.http());
    stage.with(&["write,alter-configs --topic secret", "alter-configs --topic __schemas"], || {
        assert_says(&stage.any_name(BLIND, &import, 1), "nothing was changed");
        assert_says(&stage.admin("schema mode"), "READWRITE");
        stage.whole(&import);
    });
}

fn transactions(stage: &Stage) {
    stage.with(&[READ, IDS, "write --transactional-id tx"], || {
        stage.begin_transaction("tx", &["open", "secret"]);
        stage.tells("txn describe tx", "hide some partitions");
        stage.tells("txn list --blocking", "hide some topics' producers");
        let abort = "txn abort tx --accept-data-loss";
        assert_says(&stage.run(BLIND, abort, 0), "and to those that you may not describe");
        stage.begin_transaction("tx", &["open", "secret"]);
        stage.whole(abort);
    });
}

fn cluster(stage: &Stage) {
    stage.with(&[CLUSTER, READ, IDS], || {
        let [whole, part] = [SEEING, BLIND].map(|user| stage.doctor(user));
        let is_fine = "no transaction holds back";
        assert!(whole.contains(is_fine) && !whole.contains("permissions"), "{whole}");
        assert!(!part.contains(is_fine) && !part.contains("secret"), "{part}");
        assert_says(&part, "not all topics were checked");
        assert_says(&part, "not all transactions were checked");
    });
    // These judge by the cluster's own counts, or only what they name.
    for (grant, line) in [
        (CLUSTER, "cluster wait"),
        (OPERATE, "bucket check"),
        ("alter --topic open", "topic compact open"),
        ("alter --topic open", "topic scrub open"),
        ("delete --topic grown", "topic delete-records grown --all"),
        ("read --topic __audit", "audit verify"),
    ] {
        stage.with(&[grant], || {
            stage.whole(line);
            stage.run(BLIND, line, 0);
        });
    }
    stage.with(&["read,delete,create --topic grown"], || {
        for user in [SEEING, BLIND] {
            stage.admin("topic delete grown");
            assert!(!stage.run(user, "topic restore grown", 0).contains("not checked"));
        }
    });
    stage.with(&[OPERATE, TOPICS], || {
        stage.tells("backup now", "not all topics were checked for tiered storage");
        stage.whole("backup verify");
        stage.whole("cluster elect --unclean --all");
        stage.tells("cluster rebalance --execute", "neither listed nor counted");
        let broker =
            stage.admin_json("topic describe secret")[0]["partitions"][0]["leader"].clone();
        let stay = format!("cluster reassign secret:0={broker} --wait");
        stage.whole(&stay);
        assert_says(&stage.any_name(BLIND, &stay, 0), "may have been cancelled or replaced");
    });
}

fn erasure(stage: &Stage) {
    let state = || (stage.admin_json("backup list"), stage.admin("consume open -K ="));
    let (before, all) = (state(), "erase --accept-data-loss");
    assert_ne!(before.0, json!([]));
    let key = "erase --topic open --record-key ann --accept-data-loss";
    let on_open = ["read", "write", "describe-configs", "alter"];
    let grants = on_open.map(|operation| format!("{operation} --topic open"));
    let mut needed = Vec::from_iter(grants.iter().map(String::as_str));
    needed.extend(["read --topic dlq.workers", "delete --topic secret-old"]);
    stage.with(&[OPERATE, TOPICS], || {
        stage.with(&needed, || {
            stage.refuses(key, "hide some deleted topics");
            let operations = ["Read", "Write", "DescribeConfigs", "Alter", "Read", "Delete"];
            for (operation, grant) in operations.iter().zip(&needed) {
                stage.without(grant, || {
                    let said = stage.run(SEEING, key, 1);
                    assert_says(&said, "nothing was erased, for lack of permissions");
                    assert_says(&said, &format!("lacks {operation} on topic"));
                });
            }
        });
    });
    assert_eq!(state(), before);
    stage.with(&[OPERATE], || {
        stage.with(&needed, || assert_says(&stage.run(SEEING, key, 0), "Erased."));
        // A topic that is not named may be hidden, once no deleted one is.
        let of_bob = key.replace("ann", "bob");
        stage.with(&needed[..4], || stage.refuses(&of_bob, "lacks Read on topic"));
        stage.with(&needed[..5], || stage.run(BLIND, &of_bob, 0));
    });

    stage.admin("produce secret --tombstone --record-key ann");
    let has_value = || stage.admin("consume secret").contains("private");
    stage.with(&[OPERATE, READ, "alter --topic open", "alter --topic secret"], || {
        stage.refuses(all, "hide some topics");
        assert!(has_value());
        assert_says(&stage.whole(all), "Erased.");
        assert!(!has_value());
    });
}
