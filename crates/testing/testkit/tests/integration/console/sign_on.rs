//! Single sign-on with real providers, behind nginx: oidc-provider in `make test`, and Keycloak, Dex and oauth2-proxy in `make soak`.

use std::ffi::OsStr;
use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::json;
use thalweg_testkit::documents::{self, Shell};
use thalweg_testkit::network::Party;
use thalweg_testkit::secure::{ADMIN_PASSWORD, Files};
use thalweg_testkit::{
    Cluster, Running, Shape, browser, clients_directory, finish, reserve_port, skip,
};

use crate::grpc_streams::doors::around_nginx;

const GUIDE: &str = "docs/guides/single-sign-on.md";

/// Keycloak builds itself at its first start.
const PROVIDER_START_MAX: Duration = Duration::from_secs(600);

/// It has characters that a client must encode.
const CLIENT_SECRET: &str = "planted+client:secret/%";

/// As in `clients/browser/providers.py`.
const KEYCLOAK_PASSWORD: &str = "a password of carol's";

/// The same with bcrypt.
const DEX_PASSWORD_HASH: &str = "$2a$10$QW9Iiz9ILaFuFIHz0iCdL.JNCeufQZVgUK6IJXsHDfNwy0LYsFAJ.";

fn installed(path: &str, test: &str) -> Option<PathBuf> {
    let found = Some(clients_directory().join(path)).filter(|path| path.exists());
    if found.is_none() {
        skip(test, &format!("no {path}: run scripts/dev/install-test-clients --old"));
    }
    found
}

#[test]
fn people_log_in_at_oidc_provider() {
    let test = "console::sign_on::oidc_provider";
    let Some(packages) = installed("oidc-provider", test) else { return };
    at_two_gateways(test, "", "/jwks", &[], |files, address, console| {
        let mut node = Command::new("node");
        node.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/providers/provider.mjs"));
        node.arg(&packages).args([address.port().to_string(), files.path("")]);
        node.arg(format!("{console}/login/callback"));
        node
    });
}

#[test]
#[ignore = "Keycloak takes a minute to start; `make soak` runs it"]
fn people_log_in_at_keycloak() {
    let test = "console::sign_on::keycloak";
    let Some(keycloak) = installed("keycloak", test) else { return };
    at_two_gateways(
        test,
        "/realms/master",
        "/protocol/openid-connect/certs",
        &[],
        |files, address, _| {
            // Keycloak writes to its own folder.
            let home = files.path("keycloak");
            finish(Command::new("cp").arg("-R").arg(&keycloak).arg(&home), b"").expect_success();
            let mut start = Command::new(format!("{home}/bin/kc.sh"));
            start.args(["start-dev", "--http-port=0", "--http-host=127.0.0.1"]).args([
                format!("--https-port={}", address.port()),
                format!("--https-certificate-file={}", files.path("server.pem")),
                format!("--https-certificate-key-file={}", files.path("server.key")),
            ]);
            start.env("KC_BOOTSTRAP_ADMIN_USERNAME", "admin");
            start.env("KC_BOOTSTRAP_ADMIN_PASSWORD", KEYCLOAK_PASSWORD);
            start
        },
    );
}

#[test]
#[ignore = "Dex takes minutes to build; `make soak` runs it"]
fn people_log_in_at_dex() {
    let test = "console::sign_on::dex";
    let Some(dex) = installed("dex", test) else { return };
    let settings =
        [("sasl.token.audience", "console,cli"), ("gateway.sso.scopes", "profile,groups")];
    at_two_gateways(test, "/dex", "/keys", &settings, |files, address, console| {
        let client = |id, back| json!({ "id": id, "name": id, "secret": CLIENT_SECRET, "redirectURIs": [back] });
        // Dex calls other machines only for its connectors, and this has none.
        let config = json!({
            "issuer": format!("https://{address}/dex"),
            "web": { "https": address, "tlsCert": files.path("server.pem"), "tlsKey": files.path("server.key") },
            "storage": { "type": "sqlite3", "config": { "file": files.path("dex.db") } },
            "logger": { "level": "warn" },
            "oauth2": { "skipApprovalScreen": true },
            "sessions": {},
            "staticClients": [
                client("console", format!("{console}/login/callback")),
                client("cli", "/dex/device/callback".to_owned()),
            ],
            "enablePasswordDB": true,
            "staticPasswords": [{
                "email": "carol@example.com", "hash": DEX_PASSWORD_HASH, "userID": "1", "username": "Carol", "preferredUsername": "carol",
            }],
        });
        let mut serve = Command::new(&dex);
        serve.arg("serve").arg(files.write("dex.json", &config.to_string()));
        serve.env("DEX_SESSIONS_ENABLED", "true").env("DEX_EXPAND_ENV", "false");
        serve
    });
}

/// `provider` gets the address to listen on and the console's URL. `keys_path` follows the issuer, and `settings` replace those of the gateways.
fn at_two_gateways(
    test: &str,
    issuer_path: &str,
    keys_path: &str,
    settings: &[(&str, &str)],
    provider: impl Fn(&Files, SocketAddr, &str) -> Command,
) {
    let (Some(script), Some(files)) = (browser("sign_on.py", test), Files::new(test)) else {
        return;
    };
    let Some(nginx) = installed("nginx", test) else { return };
    let shape = Shape::new(1, 1, 2).coordinators(1).direct();
    let shape = files.settings().iter().fold(shape, |shape, (key, value)| shape.with(key, value));
    let Some(mut cluster) = Cluster::prepare(test, &shape) else { return };
    let gateways = [Party::Gateway(1), Party::Gateway(2)];
    let (provider_port, console_port) = (reserve_port(), reserve_port());
    let address = provider_port.local_addr().expect("it is bound");
    let issuer = format!("https://{address}{issuer_path}");
    let front = console_port.local_addr().expect("it is bound");
    let console = format!("https://{front}");
    files.write("admin.password", ADMIN_PASSWORD);
    let secret = files.write("client.secret", CLIENT_SECRET);
    let provider = listening(provider(&files, address, &console), address);

    let for_gateways = [
        ("operations.protocol", "SASL_SSL"),
        ("sasl.token.issuer", &issuer),
        ("sasl.token.keys", &format!("{issuer}{keys_path}")),
        ("sasl.token.ca_file", &files.path("ca.pem")),
        ("sasl.token.audience", "thalweg"),
        ("sasl.token.name_claim", "preferred_username"),
        ("sasl.token.groups_claim", "groups"),
        ("sasl.token.clock_skew_ms", "2000"),
        ("gateway.sso.client_id", "console"),
        ("gateway.sso.client_secret", &format!("file:{secret}")),
        ("gateway.sso.console_url", &console),
    ];
    for (key, value) in for_gateways.iter().chain(settings) {
        gateways.into_iter().for_each(|gateway| cluster.set(gateway, key, value));
    }
    cluster.start_all();
    // Its buffers are the default ones. The steps of a large session's handover go to the other gateway.
    let (certificate, key) = (files.path("server.pem"), files.path("server.key"));
    let [other, main] = gateways.map(|gateway| cluster.http(gateway));
    let server = format!(
        "server {{ listen {front} ssl; ssl_certificate {certificate}; ssl_certificate_key {key}; proxy_set_header Host $http_host;
           location / {{ proxy_pass https://{main}; }} location /login/continue {{ proxy_pass https://{other}; }} }}"
    );
    files.write("nginx.conf", &around_nginx(&server));
    let mut nginx = Command::new(nginx);
    nginx.args(["-e", "stderr", "-p", ".", "-c", "nginx.conf"]).current_dir(files.path(""));
    let _nginx = listening(nginx, front);
    let arguments = [
        format!("--console={console}"),
        format!("--other-gateway=https://{other}"),
        format!("--provider-pid={}", provider.0.id()),
        format!("--grpc=https://{}", cluster.grpc(1)),
        format!("--issuer={issuer}"),
        format!("--secrets={}", files.path("")),
    ];
    super::run(script, &cluster.command(&[]), &arguments);

    let issued = fs::read_to_string(files.path("issued")).unwrap_or_default();
    for log in gateways.map(|gateway| cluster.whole_log(gateway)) {
        // Every signed token begins with `eyJ`.
        for secret in [CLIENT_SECRET, "eyJ"].into_iter().chain(issued.split_whitespace()) {
            assert!(!log.contains(secret), "{secret} is in the log");
        }
    }
}

fn listening(mut command: Command, address: SocketAddr) -> Running {
    let (mut process, began) = (Running::start(command.stdout(Stdio::null())), Instant::now());
    let name = command.get_program().display();
    while TcpStream::connect(address).is_err() {
        assert!(began.elapsed() < PROVIDER_START_MAX, "{name} does not start");
        assert!(process.0.try_wait().expect("it is our child").is_none(), "{name} has ended");
        std::thread::sleep(Duration::from_millis(100));
    }
    process
}

#[test]
#[ignore = "Keycloak takes a minute to start; `make soak` runs it"]
fn the_trial_of_the_guide_works_as_written() {
    let test = "console::sign_on::guide";
    let (Some(keycloak), Some(_)) = (installed("keycloak", test), installed("oauth2-proxy", test))
    else {
        return;
    };
    let (Some(script), Some(shell)) = (browser("sign_on_guide.py", test), Shell::open(test)) else {
        return;
    };
    let person = r#""$PYTHON" "$PERSON" --program "$(command -v thalweg)" --console https://127.0.0.1:8080 \
        --grpc https://127.0.0.1:50051 --issuer https://127.0.0.1:8443/realms/company --proxy http://127.0.0.1:4180"#;
    let [trial, login, proxy] =
        ["trial", "login", "proxy"].map(|tag| documents::script(GUIDE, tag));
    let all = format!(
        r#"cp -R "$KEYCLOAK" keycloak; export PATH="$PATH:$CLIENTS" HOME="$PWD"; unset XDG_CONFIG_HOME
        {trial}
        touch login.log; {person} --login-output login.log & person=$!
        {{ {login} }} 2>login.log || {{ cat login.log >&2; false; }}
        wait $person
        {proxy}
        {person} --login-output ''"#
    );
    let (clients, mut variables) = (clients_directory(), Vec::<(&str, &OsStr)>::new());
    variables.extend(script.get_envs().filter_map(|(name, value)| Some((name.to_str()?, value?))));
    variables.extend([("KEYCLOAK", keycloak.as_os_str()), ("CLIENTS", clients.as_os_str())]);
    variables.extend([("PYTHON", script.get_program())]);
    variables.extend(script.get_args().map(|file| ("PERSON", file)));
    let output = shell.with_patience(Duration::from_secs(900)).run(&all, &variables);
    for line in ["logged in as User:carol", "Group:analysts", "logged out"] {
        assert!(output.contains(line), "{output}");
    }
}
