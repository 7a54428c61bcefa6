//! `thalweg profile`, and which cluster a command reaches afterwards.

use std::fs;
use std::process::Command;

use thalweg_testkit::finish;

use crate::shell::{Shell, assert_says};

#[test]
fn the_current_profile_applies_unless_something_else_is_named() {
    let home = tempfile::tempdir().unwrap();
    let folder = home.path().join("thalweg");
    fs::create_dir(&folder).unwrap();
    let Some((_secured, secured, _)) = Shell::with_admin(&folder, &[]) else { return };
    let Some((open_server, open)) = Shell::standalone(&[]) else { return };
    let (secured, open) = (secured.0.to_string(), open.0.to_string());
    let written = format!(
        "\u{feff}# Mine.\r\n[prod]\r\nbootstrap = '{secured}'\r\nuser = 'admin'\r\npassword_file = 'password'\r\n\
         [open]\r\nbootstrap = '{open}'\r\n\
         [careless]\r\nbootstrap = 'ann:hunter2@host:1'\r\nuser = 'ann:hunter2'\r\ntoken_file = 'hunter2'\r\n"
    );
    let file = folder.join("profiles.toml");
    fs::write(&file, &written).unwrap();
    let run = |variables: &[(&str, &str)], line: &str, code| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
        command.args(line.split(' ')).env_clear().env("XDG_CONFIG_HOME", home.path());
        let finished = finish(command.envs(variables.iter().copied()), b"");
        let text = format!("{}{}", String::from_utf8_lossy(&finished.stdout), finished.stderr);
        assert_eq!(finished.status.code(), Some(code), "{line}: {text}");
        text
    };

    run(&[], "profile use prod", 0);
    assert_says(&run(&[], "profile use prd", 2), r#"the file has ["careless", "open", "prod"]"#);
    assert_says(&run(&[], "whoami", 0), "User:admin");
    assert_eq!(fs::read_to_string(&file).unwrap(), written);
    let listed = run(&[], "profile list", 0);
    let marked: Vec<_> = listed.lines().filter(|line| line.contains(" yes ")).collect();
    assert!(matches!(marked[..], [line] if line.starts_with("prod ")), "{listed}");
    assert!(!(listed + &run(&[], "profile list --output json", 0)).contains("hunter2"));

    for (variables, line) in [
        (&[][..], "whoami --profile open"),
        (&[], &format!("whoami --bootstrap {open}")),
        (&[("THALWEG_CLI_PROFILE", "open")], "whoami"),
        (&[("THALWEG_BOOTSTRAP", &open)], "whoami"),
    ] {
        assert_says(&run(variables, line, 0), "ANONYMOUS");
    }
    // The profile's password goes to no address but the profile's.
    assert_says(&run(&[], &format!("whoami -b {secured}"), 1), "authenticate with --user");
    run(&[], &format!("export --only topics --kafka {}", open_server.kafka()), 0);
    assert_says(&run(&[("THALWEG_USER", "bob")], "whoami", 1), "SASL_AUTHENTICATION_FAILED");
    let exported = [("THALWEG_BOOTSTRAP", open.as_str())];
    assert_says(&run(&exported, "profile use prod", 0), "while THALWEG_BOOTSTRAP is set");

    fs::write(folder.join("current-profile"), "\u{feff}open\r\n").unwrap();
    assert_says(&run(&[], "whoami", 0), "ANONYMOUS");
    fs::write(&file, "[other]").unwrap();
    assert_says(&run(&[], "whoami", 2), "cannot use the current profile");
    assert_says(&run(&[], "profile list", 0), "\"open\" is not in the file");
    run(&[], "profile clear", 0);
    assert!(!run(&[], "profile list", 0).contains("open"));
}
