//! Commands whose output nobody reads any more, as behind `2>&1 | head`.

use std::io;
use std::process::Stdio;

use crate::shell::Shell;

#[test]
fn the_work_is_done_and_the_exit_code_tells_the_outcome() {
    let Some((server, shell)) = Shell::standalone(&[]) else { return };
    shell.ok("topic create t");
    shell.fill("t");
    for (line, code) in [
        ("completions bash", 0),
        ("standalone --data-dir data --print-config", 0),
        ("standalone --config missing.toml", 2),
        (&format!("health --http-address {}", server.http()), 0),
        ("consume t --follow", 0),
        ("consume missing", 1),
        ("topic describe t missing", 1),
        ("topic describe t missing --output json", 1),
        ("queue create jobs --topic jobs", 0),
        ("export", 0),
        ("doctor --config missing.toml", 2),
    ] {
        let (reader, writer) = io::pipe().unwrap();
        drop(reader);
        let mut command = shell.command(line);
        command.stdin(Stdio::null()).stdout(writer.try_clone().unwrap()).stderr(writer);
        assert_eq!(command.status().unwrap().code(), Some(code), "{line}");
    }
    assert!(shell.ok("export").contains("[[groups]]\nname = \"jobs\""));
}
