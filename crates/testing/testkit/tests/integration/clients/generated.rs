//! Clients generated from the protobuf files as they are, with the commands of docs/guides/grpc-clients.md.

use std::fs;
use std::path::Path;
use std::time::Duration;

use thalweg_testkit::documents::{Shell, blocks, read, repository, script};
use thalweg_testkit::{Server, finish};

const PAGE: &str = "docs/guides/grpc-clients.md";

/// A language's tag on the page, and commands that fail unless its generated code is usable.
const LANGUAGES: [(&str, &str); 5] = [
    ("python", "venv/bin/python -c 'from thalweg.producer.v1.producer_pb2_grpc import ProducerStub'"),
    ("go", "cd thalweg; go vet ./...; go doc thalweg/producer/v1 NewProducerClient"),
    (
        "java",
        "for jar in com.google.protobuf:protobuf-java:3.25.5 com.google.guava:guava:33.3.1-jre javax.annotation:javax.annotation-api:1.3.2 \
             io.grpc:grpc-{api,protobuf,stub}:1.68.1; do
             mvn --quiet dependency:copy -Dartifact=$jar -DoutputDirectory=lib
         done
         javac -nowarn -cp 'lib/*' -d classes $(find thalweg -name '*.java')
         test -e classes/thalweg/producer/v1/ProducerGrpc.class",
    ),
    // Debian has no compiler for it.
    ("csharp", "grep 'namespace Thalweg.Producer.V1' Producer.cs"),
    (
        "typescript",
        "npm install --silent typescript@7
         node_modules/.bin/tsc --noEmit --strict --target es2025 --moduleResolution bundler $(find thalweg -name '*.ts')",
    ),
];

#[test]
fn every_file_names_its_folder_as_its_go_package() {
    fn check(root: &Path, folder: &Path) -> usize {
        let option = format!("\noption go_package = \"{}\";\n", folder.display());
        let entries = fs::read_dir(root.join(folder)).unwrap().map(Result::unwrap);
        let count = |entry: fs::DirEntry| {
            if entry.path().is_dir() {
                return check(root, &folder.join(entry.file_name()));
            }
            assert!(fs::read_to_string(entry.path()).unwrap().contains(&option), "{entry:?}");
            1
        };
        entries.map(count).sum()
    }
    assert!(check(&repository().join("proto"), Path::new("thalweg")) >= 5);
}

#[test]
#[ignore = "fetches five toolchains' packages; part of make soak"]
fn five_languages_generate_from_the_files_as_they_are() {
    let proto = repository().join("proto").canonicalize().unwrap();
    let Some(server) = Server::start("generated clients") else { return };
    let run = |arguments| finish(&mut server.command(arguments), b"").expect_success();
    run(&["topic", "create", "greetings"]);
    let (page, grpc) = (blocks(&read(PAGE)), server.grpc().to_string());
    for (language, check) in LANGUAGES {
        let Some(shell) = Shell::open("generated clients") else { return };
        let sample = page.iter().find(|block| block.has(&format!("{language}-samples")));
        let sample = sample.map(|block| block.text.replace("127.0.0.1:50051", "$GRPC"));
        let generate = script(PAGE, "files") + &script(PAGE, language);
        let commands = format!("{generate}({check})\n{}", sample.unwrap_or_default());
        let shell = shell.with_patience(Duration::from_secs(900));
        shell.run(&commands, &[("PROTO", proto.as_os_str()), ("GRPC", grpc.as_ref())]);
    }
    assert_eq!(run(&["consume", "greetings"]), "hello\n".repeat(3));
}
