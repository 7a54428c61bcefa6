//! A file or a source that is not what a mirror needs. Each message names the cause and the cure, and no record is cut or merged.

use thalweg_testkit::secure::{ADMIN, ADMIN_PASSWORD, SecureServer};
use thalweg_testkit::{Operator, Server, finish};

use super::{
    Target, assert_refused, assert_same, assert_says, file_for, lines, produce, status,
    wait_copied, wait_for_status,
};

const PLAN: &str = "mirror plan mirror.toml";

#[test]
fn a_file_may_come_from_any_editor_but_must_be_right() {
    let test = "mirror: files";
    let Some((source, here)) = Target::with_source(test) else { return };
    produce(&source, "orders", 0..3);
    let (plain, planned) = (file_for(source.kafka()), here.json(PLAN)[0]["topics"].take());
    assert_eq!(planned[0]["action"], "create");

    let windows = format!("\u{feff}{}", plain.replace('\n', "\r\n"));
    let wide = |bytes: fn(u16) -> [u8; 2]| windows.encode_utf16().flat_map(bytes).collect();
    for content in [windows.clone().into_bytes(), wide(u16::to_le_bytes), wide(u16::to_be_bytes)] {
        here.write("mirror.toml", content);
        assert_eq!(here.json(PLAN)[0]["topics"], planned);
    }

    here.write("mirror.toml", format!("exclude_topic = [\"orders\"]\n{plain}"));
    for line in [PLAN, "mirror run mirror.toml"] {
        let parts = ["mirror.toml: line 1", "unknown field `exclude_topic`", "`exclude_topics`"];
        assert_refused(&here, line, &parts);
    }
    here.write("mirror.toml", plain.replace('*', "ordres"));
    assert_refused(&here, PLAN, &["\"ordres\" selects no topic"]);
    here.write("mirror.toml", format!("exclude_topics = [\"ord.*\"]\n{plain}"));
    assert_refused(&here, PLAN, &["does not match orders", "\"ord*\" does"]);
    assert_refused(&here, "mirror plan other.toml", &["other.toml: No such file"]);
    assert!(here.json("topic list").is_empty());

    produce(&here, "orders", 0..1);
    here.write("mirror.toml", file_for(here.server.kafka()));
    assert_refused(&here, PLAN, &["this cluster itself"]);
}

#[test]
fn a_copier_waits_for_a_source_that_cannot_be_reached() {
    let test = "mirror: unreachable";
    let Some(mut source) = Server::start(test) else { return };
    let Some(here) = Target::start(test, &source, &[]) else { return };
    produce(&source, "orders", 0..3);
    let cause = format!("cannot reach {}", source.kafka());
    source.kill();
    assert_refused(&here, PLAN, &[&cause, "source.bootstrap"]);
    let _copier = here.copier();
    wait_for_status(&here, &cause);

    source.restart();
    wait_copied(&here, "orders", 3);
    source.kill();
    assert_refused(&here, "mirror promote mirror.toml orders", &[&cause, "--force"]);
    assert_eq!(status(&here, "orders")["state"], "mirroring");
    assert_eq!(here.ok("consume orders"), lines(0..3));
}

#[test]
fn a_secured_source_needs_its_ca_the_password_and_the_rights() {
    let test = "mirror: secured";
    let Some(source) = SecureServer::start(test) else { return };
    let Some(here) = Target::start(test, &source.server, &[]) else { return };
    let as_admin = |line: &str, input: &str| {
        let mut command = source.command(ADMIN, ADMIN_PASSWORD, &Vec::from_iter(line.split(' ')));
        finish(&mut command, input.as_bytes()).expect_success()
    };
    as_admin("user add mirror", "the-right-password");
    as_admin("produce orders --create-topic", &lines(0..3));
    let (address, ca) = (source.server.kafka(), source.files.path("ca.pem"));
    let login = file_for(address) + "user = \"mirror\"\npassword_file = \"password\"\n";
    here.write("password", "a-wrong-password");

    assert_refused(&here, PLAN, &["TLS"]);
    here.write("mirror.toml", format!("{login}security_protocol = \"SASL_SSL\"\n"));
    assert_refused(&here, PLAN, &["certificate", "source.ca"]);
    here.write("mirror.toml", format!("{login}ca = \"{ca}\"\n"));
    assert_refused(&here, PLAN, &["at the source", "password"]);

    let jaas = "org.apache.kafka.common.security.scram.ScramLoginModule required \\\r\n username=\"mirror\" password=\"the-right-password\";";
    let properties = format!(
        "bootstrap.servers={address}\r\nsecurity.protocol=SASL_SSL\r\nsasl.mechanism=SCRAM-SHA-512\r\nacks=all\r\n\
         sasl.jaas.config={jaas}\r\nssl.truststore.type=PEM\r\nssl.truststore.location={ca}\r\n"
    );
    here.write("client.properties", properties);
    here.write("java.toml", "topics = [\"*\"]\n[source]\nproperties = \"client.properties\"\n");
    assert_refused(&here, "mirror plan java.toml", &["does not use acks", "selects no topic"]);

    here.write("password", "the-right-password\r\n");
    assert_refused(&here, PLAN, &["selects no topic that the source's user may describe"]);
    as_admin("acl allow mirror describe,describe-configs --topic orders", "");
    assert_refused(&here, PLAN, &["cannot read topic orders", "needs Read", "cannot read ACLs"]);
    as_admin("acl allow mirror describe,describe-configs --cluster", "");
    let _copier = here.copier();
    assert_says(&wait_for_status(&here, "TOPIC_AUTHORIZATION_FAILED"), &["orders", "needs Read"]);

    as_admin("acl allow mirror read --topic orders", "");
    here.ok(PLAN);
    wait_copied(&here, "orders", 3);
    assert_eq!(here.ok("consume orders"), lines(0..3));
}

#[test]
fn another_topic_of_the_same_name_is_never_taken_for_the_mirrored_one() {
    let test = "mirror: names";
    let Some((source, here)) = Target::with_source(test) else { return };
    for topic in ["deleted", "renewed", "taken", "sound"] {
        produce(&source, topic, 0..3);
    }
    produce(&here, "taken", 100..101);
    assert_refused(&here, PLAN, &["another topic taken", "exclude the name"]);
    let _copier = here.copier();
    for topic in ["deleted", "renewed"] {
        wait_copied(&here, topic, 3);
        source.ok(&format!("topic delete {topic}"));
    }
    // The new topic is longer, so a copier that went by names would append its end.
    produce(&source, "renewed", 10..20);

    wait_for_status(&here, "topic deleted has 1 partition halted as diverged");
    wait_for_status(&here, "topic renewed has 1 partition halted as diverged");
    let said = wait_for_status(&here, "topic taken is not copied");
    assert_says(&said, &["was deleted and created again", "recopy FILE renewed", "exclude the"]);
    for (line, parts) in [
        ("promote mirror.toml deleted", ["it was deleted there", "--force"]),
        ("promote mirror.toml renewed sound", ["created again", "mirror recopy"]),
        ("promote mirror.toml taken", ["topic taken", "not a mirror of this source"]),
        ("promote mirror.toml --all", ["topic taken", "topic renewed"]),
        ("verify mirror.toml", ["taken: DIFFERENT", "sound: equal"]),
        ("recopy mirror.toml deleted --accept-data-loss", ["no topic deleted", "the only one"]),
        ("recopy mirror.toml taken --accept-data-loss", ["not a mirror", "mirror demote"]),
        ("recopy mirror.toml renewed", ["this deletes renewed", "add --accept-data-loss"]),
    ] {
        assert_refused(&here, &format!("mirror {line}"), &parts);
    }
    produce(&source, "sound", 3..5);
    wait_copied(&here, "sound", 5);
    assert_eq!(here.ok("consume taken"), lines(100..101));
    for topic in ["deleted", "renewed"] {
        assert_eq!(here.ok(&format!("consume {topic}")), lines(0..3));
        assert_eq!(status(&here, topic)["state"], "mirroring");
    }

    here.ok("mirror recopy mirror.toml renewed --accept-data-loss");
    wait_copied(&here, "renewed", 10);
    assert_same(&source, &here, "renewed");
    here.ok("topic restore renewed --as before");
    assert_eq!(here.ok("consume before"), lines(0..3));
    here.ok("mirror promote mirror.toml deleted --force --accept-data-loss");
    produce(&here, "deleted", 3..4);
    assert_eq!(here.ok("consume deleted"), lines(0..4));
}
