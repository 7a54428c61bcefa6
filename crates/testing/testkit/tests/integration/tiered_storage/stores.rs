//! Backup, verification and restore on two more servers, which `scripts/dev/install-object-stores` installs. Both listen on loopback only.

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Command, Stdio};
use thalweg_testkit::Running;

use super::*;

const AZURE_ACCOUNT: &str = "thalweg";
const AZURE_KEY: &str = "dGhpcyBrZXkgb3BlbnMgb25seSB0aGUgZW11bGF0b3Igb2YgYSB0ZXN0";

/// Prints an account's shared access signature, after it has created the container with it.
const AZURE_SET_UP: &str = r#"
import base64, hmac, sys, urllib.parse, urllib.request
endpoint, account, key = sys.argv[1:]
fields = dict(sp="rwdlc", ss="b", srt="sco", st="", se="2099-01-01T00:00:00Z", sip="", spr="", sv="2021-08-06", ses="")
signed = hmac.digest(base64.b64decode(key), "\n".join([account, *fields.values(), ""]).encode(), "sha256")
query = urllib.parse.urlencode({**{k: v for k, v in fields.items() if v}, "sig": base64.b64encode(signed)})
request = urllib.request.Request(f"{endpoint}/logs?restype=container&{query}", b"", method="PUT")
urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request)
print(query)
"#;

/// Returns the address that the server announces.
fn start(
    program: &str,
    arguments: &str,
    variables: &[(&str, String)],
    home: &Path,
) -> (Running, String) {
    let (output, writer) = std::io::pipe().expect("a pipe");
    let mut command = Command::new(thalweg_testkit::clients_directory().join(program));
    command.args(arguments.split(' ')).current_dir(home).env_clear().envs(variables.to_vec());
    command
        .env("HOME", home)
        .env("PATH", std::env::var("PATH").expect("it is set"))
        .stdin(Stdio::null());
    command.stdout(writer.try_clone().expect("a pipe")).stderr(writer);
    let store = Running(command.spawn().expect("run scripts/dev/install-object-stores"));
    drop(command);
    let mut output = BufReader::new(output);
    let announced = |line: String| Some(format!("http://{}", line.split_once("http://")?.1.trim()));
    let address = output.by_ref().lines().map_while(Result::ok).find_map(announced);
    std::thread::spawn(move || std::io::copy(&mut output, &mut std::io::sink()));
    (store, address.expect("the server starts"))
}

fn back_up_and_restore(test: &str, settings: &[(&str, &str)]) {
    let settings = [settings, &[("broker.log.retention_check_interval_ms", "200")]].concat();
    let Some(source) = Server::start_with(test, &settings) else { return };
    source.ok("bucket check");
    source.ok(&format!("topic create orders {TIERED}"));
    for end in [10, 20] {
        produce(&source, "orders", end - 10..end);
        wait_dropped(source.kafka(), "orders", end);
    }
    let id = back_up(&source);
    assert!(source.ok("backup verify").contains("Nothing is missing."));
    drop(source);

    let Some(heir) = Server::start_with(test, &settings) else { return };
    follow(&heir, "restore-cluster", &[("SOURCE", &id)]).expect_success();
    assert_eq!(consume(&heir, "orders"), lines(0..20));
    wait_until("the hold is given up", || doctor(&heir).contains("no longer needs it"));
    follow(&heir, "remove-folder", &[("GONE", &id)]).expect_success();
    heir.ok("topic delete-records orders --partition 0 --before 5");
    heir.ok("erase --accept-data-loss");
    heir.ok("backup verify");
    assert_eq!(consume(&heir, "orders"), lines(5..20));
}

#[test]
#[ignore = "needs scripts/dev/install-object-stores"]
fn moto() {
    let home = tempfile::tempdir().unwrap();
    let (_store, endpoint) = start("moto/bin/moto_server", "-H 127.0.0.1 -p 0", &[], home.path());
    let mut create = Command::new("curl");
    finish(create.args(["--fail", "--noproxy", "*", "-XPUT", &format!("{endpoint}/logs")]), b"")
        .expect_success();
    let keys = home.path().join("keys").display().to_string();
    std::fs::write(&keys, "aws_access_key_id=test\naws_secret_access_key=test\n").unwrap();
    let settings = [
        ("bucket.url", "s3://logs/a"),
        ("bucket.endpoint", &endpoint),
        ("bucket.credentials_file", &keys),
    ];
    back_up_and_restore("tiered storage: moto", &settings);
}

#[test]
#[ignore = "needs scripts/dev/install-object-stores"]
fn azurite_with_a_key_and_with_a_signature() {
    let home = tempfile::tempdir().unwrap();
    let arguments = "--blobHost 127.0.0.1 --blobPort 0 --inMemoryPersistence --silent --disableTelemetry --skipApiVersionCheck";
    let accounts = [("AZURITE_ACCOUNTS", format!("{AZURE_ACCOUNT}:{AZURE_KEY}"))];
    let (_store, address) =
        start("azurite/node_modules/.bin/azurite-blob", arguments, &accounts, home.path());
    let endpoint = format!("{address}/{AZURE_ACCOUNT}");
    let mut set_up = Command::new("python3");
    set_up.args(["-c", AZURE_SET_UP, &endpoint, AZURE_ACCOUNT, AZURE_KEY]);
    let signature = finish(&mut set_up, b"").expect_success();
    let keys = home.path().join("keys").display().to_string();
    for (url, secret) in [
        ("az://logs/key", format!("AccountKey={AZURE_KEY}")),
        ("az://logs/signature", format!("SharedAccessSignature={signature}")),
    ] {
        std::fs::write(
            &keys,
            format!("AccountName={AZURE_ACCOUNT};BlobEndpoint={endpoint};{secret}"),
        )
        .unwrap();
        back_up_and_restore(
            "tiered storage: Azurite",
            &[("bucket.url", url), ("bucket.credentials_file", &keys)],
        );
    }
}
