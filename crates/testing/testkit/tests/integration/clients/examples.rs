//! The first examples that a newcomer types, on a server that was never used.

use thalweg_testkit::documents::{Shell, blocks, read, script};
use thalweg_testkit::{Client, Library, Server, finish, kcat};

#[test]
fn the_readme_writes_a_record_and_reads_it_back() {
    let test = "the README's commands";
    let (Some(server), Some(shell)) = (Server::start(test), Shell::open(test)) else { return };
    let Some(_) = kcat(server.kafka(), test) else { return };
    let commands = script("README.md", "clients").replace("127.0.0.1:9092", "$KAFKA");
    assert_eq!(shell.run(&commands, &[("KAFKA", server.kafka().to_string().as_ref())]), "hello\n");
}

#[test]
fn the_tour_of_the_command_line_shows_its_records_and_its_config() {
    let Some(shell) = Shell::open("the tour of the command line") else { return };
    let pages = [
        ("guides/install", "standalone"),
        ("reference/command-line", "tour"),
        ("guides/compaction", "compact"),
    ];
    let commands = pages.map(|(page, tag)| script(&format!("docs/{page}.md"), tag)).concat();
    let printed = shell.run(&commands, &[]);
    for text in ["\nfirst\nsecond\n", r#""value":"second""#, "86400000"] {
        assert!(printed.contains(text), "{text:?} is not in:\n{printed}");
    }
}

#[test]
fn the_python_example_prints_its_record_and_leaves_its_group() {
    let test = "the quick start's Python";
    let Some(server) = Client::find(Library::Librdkafka, test).and_then(|_| Server::start(test))
    else {
        return;
    };
    let blocks = blocks(&read("docs/guides/quickstart.md"));
    let example = blocks.iter().find(|block| block.language() == "python").unwrap();
    let example = example.text.replace("127.0.0.1:9092", &server.kafka().to_string());
    let printed = finish(&mut Client::python(), example.as_bytes()).expect_success();
    assert_eq!(printed, "0 0 b'from Python'\n");
    let empty = finish(&mut server.command(&["group", "list", "--state", "empty"]), b"");
    assert!(empty.expect_success().contains("python"));
}
