//! The Helm chart as it renders. `scripts/dev/test-kubernetes` runs it.

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::Value;
use thalweg_testkit::documents::{Shell, read, repository, script};
use thalweg_testkit::{Finished, Server, finish, helm, promtool};

const CHART: &str = "deploy/helm/thalweg";

const EVERYTHING: &str = "
security: { secret: keys, user: ops, passwordSecret: logins }
tls: { secret: from-cert-manager }
broker: { count: 1, racks: [east, north, west] }
bucket: { url: 's3://logs/prod', endpoint: 'https://s3.example.com', region: eu-1, secret: s3-keys }
mirror: { file: 'topics = []', secret: source-login, user: copier }
antiAffinity: required
external: { type: LoadBalancer, host: kafka.example.com }
monitoring: { serviceMonitor: true, prometheusRule: true, loginSecret: scraper }
settings: { broker.tail_bytes_max: 300000000, broker.auto_create_topics: false, operations.log_filter: '$(POD_IP)' }
";

fn run(arguments: &str, values: &str) -> Option<Finished> {
    let mut helm = helm("chart")?;
    helm.args(arguments.split(' ')).args([CHART, "--values", "-"]).current_dir(repository());
    helm.args(["--set", "image.repository=registry.example.com/thalweg"]);
    Some(finish(&mut helm, values.as_bytes()))
}

fn render(template: &str, values: &str) -> Option<String> {
    Some(
        run(&format!("template --show-only templates/{template}.yaml t"), values)?.expect_success(),
    )
}

/// The settings in a rendered pod, as its process gets them.
fn variables(rendered: &str) -> Vec<(String, String)> {
    let lines: Vec<_> = rendered.lines().map(str::trim).collect();
    let variable = |pair: &[&str]| {
        let name = pair[0].strip_prefix("- name: ").filter(|name| name.starts_with("THALWEG__"))?;
        let value: String = serde_json::from_str(pair[1].strip_prefix("value: ")?).ok()?;
        let expanded = [("$(POD_IP)", "10.0.0.9"), ("$(POD_NAME)", "pod"), ("$(POD_INDEX)", "1")];
        Some((
            name.to_owned(),
            expanded.iter().fold(value, |value, (from, to)| value.replace(from, to)),
        ))
    };
    lines.windows(2).filter_map(variable).collect()
}

#[test]
fn it_passes_the_linter_and_renders_the_same_every_time() {
    for values in ["security: { open: accept }", EVERYTHING] {
        let Some(linted) = run("lint --strict", values) else { return };
        linted.expect_success();
        let [first, second] = [(); 2].map(|()| run("template t", values).unwrap().expect_success());
        assert_eq!(first, second);
        assert_eq!(
            first.matches("automountServiceAccountToken: false").count(),
            first.matches("  containers:").count()
        );
    }
    let brokers = render("brokers", EVERYTHING).unwrap();
    for expected in [
        "value: \"300000000\"",
        "value: \"$$(POD_IP)\"",
        "zone\":\"north\"",
        "key: tls.key, path: server.key",
    ] {
        assert!(brokers.contains(expected), "no {expected} in {brokers}");
    }
    assert!(
        !["controller.pem", "gateway.pem", "first-user", "password"]
            .iter()
            .any(|it| brokers.contains(it))
    );
    let fit = render("fit", EVERYTHING).unwrap();
    assert!(
        fit.contains("t-broker-west-0.t-broker.default.svc.cluster.local")
            && fit.contains("key: ops.password")
    );
}

#[test]
fn the_nodes_that_name_topics_in_their_metrics_ask_for_the_login_of_prometheus() {
    let login = ("THALWEG__OPERATIONS__PROTOCOL".to_owned(), "SASL_SSL".to_owned());
    let Some(monitors) = render("monitoring", EVERYTHING) else { return };
    let asks = |template, values| variables(&render(template, values).unwrap()).contains(&login);
    assert!(asks("brokers", EVERYTHING) && asks("deployments", EVERYTHING));
    assert!(!asks("controllers", EVERYTHING) && !asks("brokers", "security: { secret: keys }"));
    let logs_in =
        monitors.split("kind: ServiceMonitor").skip(1).map(|it| it.contains("basicAuth:"));
    assert_eq!(Vec::from_iter(logs_in), [false, true, false, true]);
}

#[test]
fn only_brokers_get_the_bucket_and_its_keys() {
    let settings = |rendered: &str| -> BTreeSet<String> {
        let of_bucket = |(name, value): (String, String)| {
            Some(format!("{}={value}", name.strip_prefix("THALWEG__BUCKET__")?))
        };
        variables(rendered).into_iter().filter_map(of_bucket).collect()
    };
    let Some(brokers) = render("brokers", EVERYTHING) else { return };
    assert_eq!(
        Vec::from_iter(settings(&brokers)),
        [
            "CREDENTIALS_FILE=/run/thalweg-bucket/credentials",
            "ENDPOINT=https://s3.example.com",
            "REGION=eu-1",
            "URL=s3://logs/prod"
        ]
    );
    assert_eq!(brokers.matches("secretName: \"s3-keys\"").count(), 3);
    assert_eq!(brokers.matches("mountPath: /run/thalweg-bucket").count(), 3);
    for others in ["controllers", "deployments", "fit"] {
        assert!(!render(others, EVERYTHING).unwrap().to_lowercase().contains("bucket"), "{others}");
    }

    let open = |bucket| format!("{{ security: {{ open: accept }}, bucket: {{ {bucket} }} }}");
    let with_keys = render("brokers", &open("url: 'gs://logs', secret: keys")).unwrap();
    assert!(with_keys.contains("  volumes:\n        - name: bucket\n"), "{with_keys}");
    let with_identity = render("brokers", &open("url: 'gs://logs', serviceAccount: own")).unwrap();
    assert!(with_identity.contains("serviceAccountName: \"own\""), "{with_identity}");
    assert!(settings(&with_identity).contains("CREDENTIALS=instance"));
    assert_eq!(settings(&render("brokers", &open("")).unwrap()), BTreeSet::new());
}

#[test]
fn the_copier_gets_its_file_and_its_own_login_but_no_other_key() {
    let Some(unasked) = run("template t", "security: { secret: keys }") else { return };
    assert!(!unasked.expect_success().contains("t-mirror"));

    let secured = render("mirror", EVERYTHING).unwrap();
    for expected in [
        "mirror.toml: \"topics = []\"",
        "secret: { name: \"source-login\" }",
        "THALWEG_BOOTSTRAP, value: \"https://t.default.svc.cluster.local:50051\"",
        "THALWEG_USER, value: \"copier\"",
        "THALWEG_PASSWORD_FILE, value: /run/mirror/copier.password",
        "key: ca.crt, path: ca.pem",
        "\"runAsNonRoot\":true",
    ] {
        assert!(secured.contains(expected), "no {expected} in {secured}");
    }
    for foreign in ["name: keys", "logins", "tls.key", "secretKeyRef"] {
        assert!(!secured.contains(foreign), "{foreign} in {secured}");
    }

    let pod = |file: &str| {
        let values = format!("{{ security: {{ open: accept }}, mirror: {{ file: '{file}' }} }}");
        render("mirror", &values).unwrap().split_once("  template:").unwrap().1.to_owned()
    };
    let open = pod("topics = []");
    assert!(!open.contains("secret:") && !open.contains("THALWEG_USER"), "{open}");
    assert_ne!(open, pod("groups = []"), "a new file must replace the pod");

    // Its example names a password's file, which must not be taken for a password.
    let file = Value::from(script("docs/reference/mirror.md", "mirror-file"));
    let values = format!("{{ security: {{ open: accept }}, mirror: {{ file: {file} }} }}");
    assert!(render("mirror", &values).unwrap().contains(&format!("mirror.toml: {file}\n")));
}

#[test]
fn the_program_takes_the_settings_of_every_role() {
    let Some(server) = Server::prepare("chart", &[]) else { return };
    let values =
        "{ security: { open: accept }, external: { type: NodePort, host: kafka.example.com } }";
    let Some(deployments) = render("deployments", values) else { return };
    let (coordinator, gateway) = deployments.split_once("name: t-gateway").unwrap();
    let (controller, broker) =
        (render("controllers", values).unwrap(), render("brokers", values).unwrap());
    for (role, rendered, expected) in [
        ("controller", &*controller, "3@t-voter-3.default.svc.cluster.local:9190"),
        ("broker", &broker, "pod.t-broker.default.svc.cluster.local"),
        ("coordinator", coordinator, "10.0.0.9"),
        ("gateway", gateway, "@kafka.example.com:9092"),
    ] {
        let mut program = Command::new(server.program());
        let printed = finish(program.args([role, "--print-config"]).envs(variables(rendered)), b"");
        assert_eq!(printed.stderr, "", "{role}");
        assert!(printed.expect_success().contains(expected), "{role}");
    }
}

#[test]
fn each_rack_has_gateways_and_the_first_keeps_the_deployment_of_a_release_without_racks() {
    let open = |values: &str| format!("security: {{ open: accept }}\n{values}");
    let racks = |more: &str| open(&format!("broker: {{ racks: [a, b, '3'] }}\n{more}"));
    let Some(plain) = render("deployments", &open("")) else { return };
    let divided = render("deployments", &racks("gateway: { count: 4 }")).unwrap();
    let gateways: Vec<_> = divided.split("name: t-gateway").skip(1).collect();
    assert_eq!(gateways.len(), 3);
    for (gateway, rack) in gateways.iter().zip(["a", "b", "3"]) {
        assert!(variables(gateway).contains(&("THALWEG__GATEWAY__RACK".into(), rack.into())));
        assert!(gateway.contains(&format!("zone\":\"{rack}\"")), "{gateway}");
        assert!(gateway.contains("replicas: 2\n"), "{gateway}");
    }
    // Kubernetes refuses a changed selector.
    let (before_pods, _) = gateways[0].split_once("  template:").unwrap();
    assert!(plain.contains(&format!("name: t-gateway{before_pods}  template:")), "{before_pods}");
    assert_eq!(render("services", EVERYTHING).unwrap().matches("PreferClose").count(), 2);

    for placed in [
        "gateway: { perRack: false }",
        "gateway: { nodeSelector: { topology.kubernetes.io/zone: b } }",
        "gateway: { env: [{ name: THALWEG__GATEWAY__RACK, value: b }] }",
        "settings: { gateway.rack: b }",
    ] {
        let all = run("template t", &racks(placed)).unwrap().expect_success();
        assert!(!all.contains("t-gateway-b") && !all.contains("PreferClose"), "{placed}");
    }
}

#[test]
fn numbers_reach_the_program_as_they_were_written() {
    let numbers = [
        ("broker.cleaner.dirty_ratio_min", "0.25"),
        ("broker.cleaner.lag_max_ms", "9223372036854775807"),
        ("broker.log.retention_ms", "-1"),
        ("broker.tail_bytes_max", "300000000"),
    ];
    let settings = numbers.map(|(name, number)| format!("{name}: {number}")).join(", ");
    let values = format!("{{ security: {{ open: accept }}, settings: {{ {settings} }} }}");
    let Some(brokers) = render("brokers", &values) else { return };
    for (name, number) in numbers {
        let variable = format!("THALWEG__{}", name.replace('.', "__").to_uppercase());
        assert!(variables(&brokers).contains(&(variable, number.to_owned())), "{name}: {brokers}");
    }
}

#[test]
fn kubernetes_lets_a_broker_wait_for_its_turn() {
    let Some(server) = Server::prepare("chart", &[]) else { return };
    for (values, seconds) in [
        ("", 300),
        ("broker: { racks: [a] }", 604_800),
        ("broker: { racks: [a] }, settings: { broker.turn_wait_ms: 7200000 }", 7_200),
    ] {
        let values = format!("{{ security: {{ open: accept }}, {values} }}");
        let Some(brokers) = render("brokers", &values) else { return };
        assert!(brokers.contains(&format!("terminationGracePeriodSeconds: {}\n", seconds + 60)));
        let mut program = Command::new(server.program());
        let printed =
            finish(program.args(["broker", "--print-config"]).envs(variables(&brokers)), b"");
        let wait = format!("turn_wait_ms = {seconds}000 ");
        assert!(printed.expect_success().contains(&wait), "{values}");
    }
}

#[test]
fn pods_take_the_additions_of_the_guide() {
    let additions = script("docs/guides/kubernetes.md", "additions");
    let values = format!("security: {{ secret: keys }}\n{additions}");
    let Some(brokers) = render("brokers", &values) else { return };
    let checks = render("check-settings", &values).unwrap();
    assert!(brokers.contains(r#""azure.workload.identity/use":"true""#), "{brokers}");
    for expected in [
        "AZURE_STORAGE_ACCOUNT_NAME",
        "SSL_CERT_FILE",
        r#""mountPath":"/run/roots""#,
        r#""configMap":{"name":"company-roots"}"#,
        r#"priorityClassName: "storage""#,
    ] {
        // Only the brokers have them, and so has the Job that checks the brokers' settings.
        let counts = [&brokers, &checks].map(|rendered| rendered.matches(expected).count());
        assert_eq!(counts, [1, 1], "{expected}");
    }
    assert!(render("services", &values).unwrap().contains("externalTrafficPolicy: Local"));

    let all = run("template t", &values).unwrap().expect_success();
    let pods = all.matches("  containers:").count();
    assert_eq!(all.matches(r#""runAsUser":65532"#).count(), pods);
    let on_openshift = run("template --api-versions security.openshift.io/v1 t", &values);
    assert!(!on_openshift.unwrap().expect_success().contains("65532"));
}

#[test]
fn values_that_are_misspelt_or_impossible_are_refused() {
    let Some(unsecured) = run("template t", "{}") else { return };
    assert!(unsecured.expect_failure().contains("security.open=accept"));
    for (values, told) in [
        ("brokers: { count: 5 }", "brokers"),
        ("broker: { storage: { size: 50GB } }", "size"),
        ("broker: { resources: { limits: { memmory: 1Gi } } }", "memmory"),
        ("broker: { racks: [a, a] }", "racks"),
        ("controller: { count: 4 }", "count"),
        ("gateway: { count: 0 }", "count"),
        ("settings: { broker.auto_create_topic: false }", "broker.auto_create_topic"),
        ("broker: { count: 2 }", "replicationFactor is 3, but there would be only 2 brokers"),
        ("external: { type: NodePort }", "needs external.host"),
        ("bucket: { url: 's3://logs' }", "needs either bucket.secret"),
        (
            "bucket: { url: 's3://logs', secret: a, serviceAccount: b }",
            "needs either bucket.secret",
        ),
        ("bucket: { url: /mnt/logs, secret: a }", "url"),
        ("bucket: { secret: a }", "need bucket.url"),
        ("settings: { broker.tail_bytes_max: 9007199254740993 }", "put it in quotes"),
        ("labels: { app.kubernetes.io/name: mine }", "sets the label app.kubernetes.io/name"),
        ("gateway: { env: [{ name: THALWEG__SECURITY__OPEN, value: x }] }", "the chart sets too"),
        ("broker: { volumes: [{ name: data, emptyDir: {} }] }", "a volume of the chart"),
        (
            "broker: { racks: [a], nodeSelector: { topology.kubernetes.io/zone: b } }",
            "which broker.racks sets",
        ),
        ("external: { sourceRanges: [10.0.0.0/8] }", "need external.type=LoadBalancer"),
        ("monitoring: { serviceMonitor: true }", "needs monitoring.loginSecret"),
        ("mirror: { file: a }", "needs mirror.secret"),
        ("mirror: { file: a, secret: keys }", "a Secret of its own"),
        ("mirror: { file: 'password = 1', secret: a }", "seems to hold a secret"),
        ("mirror: { file: 'url = https://me:pw@registry', secret: a }", "seems to hold a secret"),
        ("mirror: { password: a }", "password"),
    ] {
        let said = run("template t", &format!("security: {{ secret: keys }}\n{values}"))
            .unwrap()
            .expect_failure();
        assert!(said.contains(told), "{values}: {said}");
    }
}

#[test]
fn there_is_no_default_image() {
    let Some(mut helm) = helm("chart") else { return };
    helm.args(["template", "t", CHART, "--set", "security.open=accept"]).current_dir(repository());
    assert!(finish(&mut helm, b"").expect_failure().contains("set image.repository"));
}

#[test]
fn the_user_of_the_guide_can_run_the_command_of_helm_test() {
    let Some(pod) = render("tests/cluster", EVERYTHING) else { return };
    let Some(shell) = Shell::open("the chart's user") else { return };
    let start = "
        export THALWEG__BROKER__OFFSETS_TOPIC_PARTITIONS=1 THALWEG__BROKER__TRANSACTIONS_TOPIC_PARTITIONS=1
        thalweg security init keys --first-user admin --host 127.0.0.1 >node.toml
        thalweg standalone --config node.toml --data-dir data >announced &
        until grep -qx ready announced; do kill -0 $!; sleep 0.2; done
        export THALWEG_BOOTSTRAP=https://127.0.0.1:50051 THALWEG_CA=keys/ca.pem
        export THALWEG_USER=admin THALWEG_PASSWORD_FILE=keys/admin.password
        thalweg user add jobs --new-password-file keys/admin.password
    ";
    let mut commands = start.to_owned() + &script("docs/guides/kubernetes.md", "job-user");
    let arguments = pod.lines().find_map(|line| line.trim().strip_prefix("args: ")).unwrap();
    let arguments: Vec<String> = serde_json::from_str(arguments).unwrap();
    commands += &format!("THALWEG_USER=jobs thalweg {}\n", arguments.join(" "));

    let printed = shell.run(&commands, &[]);

    assert!(printed.contains(" passed, 0 failed, 0 skipped"), "{printed}");
}

#[test]
fn the_schema_knows_every_setting() {
    let schema: Value =
        serde_json::from_str(&read(&format!("{CHART}/values.schema.json"))).unwrap();
    let known = schema["definitions"]["setting"]["enum"].as_array().unwrap();
    let known: BTreeSet<_> = known.iter().filter_map(Value::as_str).collect();
    // Its tables are made from the catalogue.
    let reference = read("docs/reference/configuration.md");
    let names =
        reference.lines().filter_map(|line| Some(line.strip_prefix("| `")?.split_once("` |")?.0));
    let is_setting = |name: &&str| {
        name.contains('.') && name.chars().all(|it| it.is_ascii_lowercase() || "._".contains(it))
    };
    let described: BTreeSet<_> = names.filter(is_setting).collect();
    assert_eq!(known.symmetric_difference(&described).collect::<Vec<_>>(), [&""; 0]);
}

#[test]
fn the_rules_are_the_alerts_narrowed_to_one_cluster() {
    let (Some(rendered), Some(mut promtool)) =
        (render("monitoring", EVERYTHING), promtool("chart"))
    else {
        return;
    };
    let rules =
        rendered.split_once("kind: PrometheusRule").unwrap().1.split_once("\nspec:\n").unwrap().1;
    let count = read("deploy/observability/alerts.yaml").matches("- alert: ").count();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, rules).unwrap();
    let checked = finish(promtool.args(["check", "rules"]).arg(file.path()), b"").expect_success();
    assert!(checked.contains(&format!("{count} rules found")), "{checked}");
    assert!(rules.contains("up{thalweg_cluster=\"default/t\"} == 0"), "{rules}");
}
