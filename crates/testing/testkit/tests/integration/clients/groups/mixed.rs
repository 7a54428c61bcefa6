//! Groups of members that differ: clients of different libraries in one group, and members of both protocols while a group changes from one
//! to the other and back.

use thalweg_testkit::members::{Member, wait_until_read, wait_until_shared};
use thalweg_testkit::{Client, Library, Server, SteadyLoad};

use super::{PARTITIONS, SETTINGS, assert_protocol, assert_sound};

/// A server with a topic that keeps growing.
fn server(test: &str, client: &Client) -> Option<(Server, SteadyLoad)> {
    let server = Server::start_with(test, &SETTINGS)?;
    client.run(server.kafka(), "create", &["topic", &PARTITIONS.to_string()]).expect_success();
    let load = SteadyLoad::start(server.grpc(), "topic", PARTITIONS);
    Some((server, load))
}

/// Whoever leads the group understands what the other libraries say in their subscriptions.
#[test]
fn clients_of_three_libraries_share_one_classic_group() {
    let test = "three libraries in one group";
    let clients = Library::ALL.map(|library| Client::find(library, test));
    let [Some(librdkafka), Some(java), Some(franz_go)] = clients else { return };
    let Some((server, load)) = server(test, &franz_go) else { return };
    let join = |client: &Client| Member::join(client, server.kafka(), "topic", "group", "range");

    // Each library leads once: the leader is who was first, and whoever stays when it goes.
    let mut members = vec![join(&librdkafka), join(&java), join(&franz_go)];
    wait_until_shared(&members);
    assert_protocol(&server, "group", "classic");
    wait_until_read(&members, PARTITIONS, load.end());
    members[0].leave();
    wait_until_read(&members, PARTITIONS, load.end());
    members[1].kill();
    wait_until_read(&members, PARTITIONS, load.end());
    members.extend([join(&java), join(&librdkafka)]);
    wait_until_shared(&members);
    wait_until_read(&members, PARTITIONS, load.stop());
    assert_sound(members);
}

/// Member by member, as a rolling upgrade does it, and back.
fn changes_its_protocol_and_back(library: Library, classic: &str) {
    let test = format!("a group of {library:?} changes its protocol, {classic}");
    let Some(client) = Client::find(library, &test) else { return };
    let Some((server, load)) = server(&test, &client) else { return };
    let join = |strategy| Member::join(&client, server.kafka(), "topic", "group", strategy);

    let mut members = vec![join(classic), join(classic)];
    wait_until_shared(&members);
    assert_protocol(&server, "group", "classic");
    // The first member of the consumer protocol takes the group with it.
    members.push(join("consumer"));
    wait_until_shared(&members);
    assert_protocol(&server, "group", "consumer");
    wait_until_read(&members, PARTITIONS, load.end());
    members[0].leave();
    members[1].kill();
    members.push(join("consumer"));
    wait_until_shared(&members);
    wait_until_read(&members, PARTITIONS, load.end());

    members.push(join(classic));
    wait_until_shared(&members);
    assert_protocol(&server, "group", "consumer");
    members[2].leave();
    // Without its last member of the consumer protocol the group is classic again.
    members[3].leave();
    wait_until_read(&members, PARTITIONS, load.end());
    assert_protocol(&server, "group", "classic");
    members.push(join(classic));
    wait_until_shared(&members);
    wait_until_read(&members, PARTITIONS, load.stop());
    assert_sound(members);
}

#[test]
#[ignore = "starts many Java processes; part of make soak"]
fn a_group_of_java_changes_its_protocol_and_back() {
    changes_its_protocol_and_back(Library::Java, "cooperative-sticky");
}

#[test]
#[ignore = "starts many Java processes; part of make soak"]
fn a_group_of_java_that_revokes_everything_changes_its_protocol_and_back() {
    changes_its_protocol_and_back(Library::Java, "range");
}

#[test]
fn a_group_of_franz_go_changes_its_protocol_and_back() {
    changes_its_protocol_and_back(Library::FranzGo, "cooperative-sticky");
}
