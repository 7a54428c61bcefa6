//! A logout, and a form that is sent twice, at two gateways.

use std::fs;
use std::process::Command;

use thalweg_testkit::network::Party;
use thalweg_testkit::secure::{ADMIN_PASSWORD, Files};
use thalweg_testkit::{Cluster, Shape, browser, finish};

#[test]
fn a_logout_holds_at_every_gateway_and_after_a_restart() {
    let test = "console::logout";
    let (Some(script), Some(files)) = (browser("logout.py", test), Files::new(test)) else {
        return;
    };
    let shape = Shape::new(1, 1, 2).coordinators(1).direct();
    let shape = files.settings().iter().fold(shape, |shape, (key, value)| shape.with(key, value));
    let Some(mut cluster) = Cluster::prepare(test, &shape) else { return };
    let [one, other] = [Party::Gateway(1), Party::Gateway(2)];
    for gateway in [one, other] {
        cluster.set(gateway, "operations.protocol", "SASL_SSL");
    }
    files.write("admin.password", ADMIN_PASSWORD);
    cluster.start_all();
    let arguments = [
        format!("--console=https://{}", cluster.http(one)),
        format!("--other-gateway=https://{}", cluster.http(other)),
        format!("--grpc=https://{}", cluster.grpc(1)),
        format!("--secrets={}", files.path("")),
    ];
    super::run(script, &cluster.command(&[]), &arguments);

    cluster.kill(other);
    cluster.restart(other);
    let status = |name: &str| {
        let cookies = fs::read_to_string(files.path(name)).expect("the script has written them");
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--show-error", "--noproxy", "*", "--output", "/dev/null"]);
        curl.args(["--write-out", "%{http_code}", "--cacert", &files.path("ca.pem")]);
        curl.args(["--cookie", &cookies]);
        curl.arg(format!("https://{}/topic/records?topic=orders", cluster.http(other)));
        finish(&mut curl, b"").expect_success()
    };
    assert_eq!(status("ended.cookies"), "303");
    assert_eq!(status("other.cookies"), "200", "the same user's other login goes on");
}
