//! Confluent's serializers for Python, Go and JavaScript, and franz-go. The steps are in `clients/schemas`; this starts the server for them.

use std::process::Command;

use thalweg_testkit::documents::repository;
use thalweg_testkit::{Server, finish_repeatable, skip};

#[test]
fn serializers_of_three_languages_and_the_commands_read_what_the_others_wrote() {
    let (test, built) = ("schemas::clients", repository().join("target/clients/schemas"));
    if !["python", "go", "node"].iter().all(|it| built.join(it).join(".installed").exists()) {
        return skip(test, "no serializers: run scripts/dev/install-test-clients");
    }
    let Some(server) = Server::start(test) else { return };
    let mut steps = Command::new(built.join("python/bin/python"));
    steps.arg(repository().join("crates/testing/testkit/clients/schemas/interop.py"));
    steps.env("HTTP_API", server.http().to_string()).env("KAFKA", server.kafka().to_string());
    steps.env("THALWEG_BOOTSTRAP", server.grpc().to_string());
    finish_repeatable(steps.env("THALWEG_PROGRAM", server.program()), b"").expect_success();
}
