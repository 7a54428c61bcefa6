//! PEM files as people save them, and the ones that cannot be used.

use thalweg_tls::{Authority, Server, ServerFiles, Usage};

use crate::{DAY, Folder, seconds};

#[test]
fn a_file_means_the_same_however_it_was_saved() {
    let folder = Folder::new();
    let pair = folder.server_pair(seconds(-DAY, DAY));
    let ways: [fn(&str) -> Vec<u8>; 8] = [
        |text| format!("\u{feff}{text}").into(),
        |text| text.replace('\n', "\r\n").into(),
        |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_be_bytes).collect(),
        |text| text.replace('\n', " \t\n\n  \u{a0}").into(),
        |text| text.trim_end().replace('\n', " ").into(),
        |text| format!("{text:?}").into(),
        |text| format!("Bag Attributes\n  friendlyName: Müller\n{text}").into(),
    ];
    for (number, save) in ways.into_iter().enumerate() {
        folder.write("server.pem", save(&pair.certificate));
        folder.write("server.key", save(&pair.together()));
        folder.write("ca.pem", save(&folder.authority.root().certificate));
        folder.load(true).unwrap_or_else(|error| panic!("way {number}: {error}"));
    }
}

#[test]
fn an_unusable_file_is_named_with_the_cause_and_without_its_content() {
    let folder = Folder::new();
    let pair = folder.server_pair(seconds(-DAY, DAY));
    let (key, certificate) = (&pair.key, &pair.certificate);
    let secret = key.lines().nth(2).unwrap();
    let cases = [
        ("server.key", String::new(), "the file is empty"),
        ("server.key", secret.to_owned(), "not PEM"),
        ("server.key", key[..key.len() - 30].to_owned(), "no END line"),
        ("server.key", key.replace(secret, &format!("{secret}!")), "not valid base64"),
        ("server.key", key.replace(secret, ""), "damaged or of an unsupported kind"),
        ("server.key", key.replace("PRIVATE", "ENCRYPTED PRIVATE"), "is encrypted"),
        ("server.key", certificate.clone(), "no private key"),
        ("server.key", folder.server_pair(seconds(-DAY, DAY)).key, "does not match"),
        ("server.key", "x".repeat(4 * 1024 * 1024 + 1), "larger than"),
        ("server.pem", key.clone(), "no certificate"),
        ("server.pem", key.replace("PRIVATE KEY", "CERTIFICATE"), "certificate is damaged"),
        ("ca.pem", key.replace("PRIVATE KEY", "CERTIFICATE"), "certificate is damaged"),
    ];
    for (name, content, cause) in cases {
        folder.install(&pair);
        let path = folder.write(name, content);
        let error = folder.load(true).unwrap_err();
        assert!(error.path == path && error.to_string().contains(cause), "{cause}: {error}");
        assert!(!format!("{error} {error:?}").contains(&secret[..16]), "{cause}");
    }

    let unmarked: Vec<u8> = key.encode_utf16().flat_map(u16::to_be_bytes).collect();
    for (content, cause) in [
        (unmarked, "server.key: line 1: a zero byte"),
        (
            [b"Bag Attributes\n  friendlyName: M\xfcller\n", key.as_bytes()].concat(),
            "line 2: not UTF-8",
        ),
        (vec![0x30, 0x82, 0x01], "convert DER"),
    ] {
        folder.install(&pair);
        folder.write("server.key", content);
        let error = folder.load(false).unwrap_err().to_string();
        assert!(error.contains(cause), "{cause}: {error}");
    }

    let pasted =
        ServerFiles { certificate: folder.path("server.pem"), key: key.into(), clients: None };
    let error = Server::load(pasted).unwrap_err();
    assert_eq!(error.to_string(), "(hidden): expected the path of a file, but got its content");
}

#[test]
fn a_certificate_must_be_valid_now() {
    let folder = Folder::new();
    for (from, to, cause) in [(-2 * DAY, -DAY, "expired at"), (DAY, 2 * DAY, "not valid before")] {
        folder.install(&folder.server_pair(seconds(from, to)));
        let error = folder.load(false).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn the_whole_chain_must_be_valid_and_its_earliest_end_counts() {
    let folder = Folder::new();
    let pair = folder.server_pair(seconds(-DAY, 90 * DAY));
    let with = |further: &str| {
        folder.install(&pair);
        folder.write("server.pem", format!("{}{further}", pair.certificate));
        folder.load(false).map(|server| server.figures().expires_at)
    };
    let between = |validity| folder.authority.issue("between", Usage::Client, validity).unwrap();

    let error = with(&between(seconds(-2 * DAY, -DAY)).certificate).unwrap_err().to_string();
    assert!(error.contains("intermediate certificate CN=between is valid only"), "{error}");
    let end = with(&between(seconds(-DAY, 5 * DAY)).certificate).unwrap();
    assert!(seconds(4 * DAY, 6 * DAY).contains(&end));
    let expired_root = Authority::new("old", seconds(-2 * DAY, -DAY)).unwrap();
    assert!(seconds(89 * DAY, 91 * DAY).contains(&with(&expired_root.root().certificate).unwrap()));
}

#[test]
fn a_reload_takes_certificate_and_key_together_or_not_at_all() {
    let folder = Folder::new();
    let server = folder.load(false).unwrap();
    let first = server.figures().expires_at;
    let state = || {
        server.reload();
        let figures = server.figures();
        (figures.expires_at == first, figures.is_reload_failing)
    };
    assert_eq!(state(), (true, false));
    let next = folder.server_pair(seconds(-DAY, 50 * DAY));
    folder.write("server.pem", &next.certificate);
    assert_eq!(state(), (true, true));
    std::fs::remove_file(folder.path("server.key")).unwrap();
    assert_eq!(state(), (true, true));
    folder.write("server.key", &next.key);
    assert_eq!(state(), (false, false));
}
