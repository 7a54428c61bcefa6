//! Every way to install and start the program in docs/guides/install.md, run outside the checkout.
//! scripts/dev/test-release runs those that need the files of `make release`.

mod gate;

use std::fs;
use std::time::Duration;

use thalweg_testkit::documents::{Shell, read, repository, script};

const PAGE: &str = "docs/guides/install.md";

/// Puts the archive of `make dist` into the shell's directory.
///
/// A shell's time limit is for scripts that wait, but compressing the program is seconds of pure computing, which a busy machine stretches
/// without bound. So this gzip only stores. The test of a used clone, whose program is tiny, runs the real one.
fn pack(shell: &Shell) {
    let dist = repository().join("scripts/dev/dist");
    let variables = [("DIST", dist.as_os_str()), ("THALWEG_BINARY", shell.program().as_os_str())];
    let commands = r#"
        umask 077
        mkdir storing
        install /dev/stdin storing/gzip <<'END'
#!/usr/bin/env python3
import gzip, shutil, sys
with gzip.open(sys.stdout.buffer, "wb", compresslevel=0) as stored:
    shutil.copyfileobj(sys.stdin.buffer, stored)
END
        command -v python3 || rm storing/gzip
        PATH="$PWD/storing:$PATH" "$DIST" "$PWD""#;
    shell.run(commands, &variables);
}

#[test]
fn the_archive_installs_a_program_that_serves_with_completions_and_licence() {
    let Some(shell) = Shell::open("the archive") else { return };
    pack(&shell);

    let checks = r#"
        test "$(command -v thalweg)" = ~/.local/bin/thalweg
        test "$(readelf --sections ~/.local/bin/thalweg | grep -c symtab)" = 0
        test "$(tar -tvf thalweg-*.tar.gz | grep -vc '^-rw.r-.r-. root/root')" = 0
        . ~/.local/share/bash-completion/completions/thalweg
        complete -p thalweg
        (THALWEG_IMAGE=any ~/.local/share/doc/thalweg/scripts/cluster 2>&1 || true) | grep 'stop the cluster'"#;
    let commands = script(PAGE, "archive") + &script(PAGE, "standalone") + checks;
    let printed = shell.run(&commands, &[("HOME", shell.directory().as_os_str())]);

    assert!(printed.contains("\nhello\n"), "{printed}");
    for (file, text) in [
        ("share/doc/thalweg/LICENSE", "Apache License"),
        ("share/doc/thalweg/compose.yaml", "deploy/compose.yaml"),
        ("share/doc/thalweg/deploy/secure.yaml", "SASL_SSL"),
        ("share/doc/thalweg/deploy/observability/alerts.yaml", "ThalwegPanics"),
        ("share/zsh/site-functions/_thalweg", "#compdef thalweg"),
        ("share/fish/vendor_completions.d/thalweg.fish", "complete -c thalweg"),
        ("lib/systemd/system/thalweg@.service", "ExecStart="),
        ("lib/systemd/system/thalweg-mirror.service", "mirror run"),
    ] {
        let content = fs::read_to_string(shell.directory().join(".local").join(file)).unwrap();
        assert!(content.contains(text), "{file}");
    }
    let example = ".local/share/doc/thalweg/standalone.toml";
    let settings = shell.run(&format!("thalweg standalone --config {example} --print-config"), &[]);
    assert!(settings.contains("/var/lib/thalweg/standalone"), "{settings}");
}

#[test]
fn the_archive_has_nothing_that_a_user_has_left_in_the_clone() {
    let Some(shell) = Shell::open("the archive of a used clone") else { return };
    // The first copy has only what the archive takes from this checkout, which may be a used one itself.
    let trial = r#"
        echo 'echo thalweg 0.0.1' >program && chmod +x program
        tar -xf "$("$CLONE/scripts/lib/archive" "$PWD/program" any "$PWD/program" "$PWD/first")" --strip-components=4
        install -D -t scripts/lib "$CLONE/scripts/lib/archive"
        install -D -t deploy/systemd "$CLONE"/deploy/systemd/{standalone.toml,sysusers.conf,thalweg{@,-mirror}.service}
        tar -tf first/*.tar.gz >expected
        grep docs/samples/compose/secure.yaml expected
        is_as_expected() { tar -tf "$(scripts/lib/archive program any ./program "$1")" | diff expected - >&2; }
        leave() { for file; do install -D program "$file"; done; }
        git init --quiet
        git add --force .

        leave docs/samples/{compose/{secrets/app.password,.env,app.env},python/{__pycache__/a.pyc,.venv/a.py,venv/a.py,key.pem}} \
            docs/samples/{typescript/{node_modules/a/b.js,credentials.json},go/produce/produce,testing/testcontainers-java/target/a.md} \
            docs/{.README.md.swp,README.md.orig} deploy/{mine.yaml,mirror/mirror.toml,observability/admin.password}
        mv .git aside
        is_as_expected without-git

        mv aside .git
        leave NOTES.md docs/draft.md docs/samples/python/mine.py proto/mine.proto deploy/systemd/mine.service
        is_as_expected with-git"#;
    shell.run(trial, &[("CLONE", repository().as_os_str())]);
}

#[test]
fn a_release_is_refused_for_a_wrong_program_tag_or_folder() {
    let Some(shell) = Shell::open("the refusals of make release") else { return };
    let trial = repository().join("scripts/dev/test-release");
    shell.run(r#""$TRIAL" refusals"#, &[("TRIAL", trial.as_os_str())]);
}

#[test]
fn the_scripts_keep_choices_in_env_however_it_was_saved_and_need_no_tool_that_macos_lacks() {
    let Some(shell) = Shell::open("the choices of a Compose cluster") else { return };
    // This mock of Docker has the image, and one gateway.
    let trial = r#"
        cp -R "$SOURCE/scripts" .
        mkdir deploy
        docker() {
            case "$*" in
                "ps "*service=gateway*) echo gateway ;;
                "inspect "*Health*) echo healthy ;;
                "image inspect "*:latest | "ps "* | "exec "* | "compose "*) ;;
                *) false ;;
            esac
        }
        mkdir mocks
        { echo '#!/usr/bin/env bash'; declare -f docker; echo 'docker "$@"'; } >mocks/docker
        chmod +x mocks/docker
        ln -s /bin/false mocks/timeout
        echo 'enable -n mapfile readarray' >old-bash
        export PATH="$PWD/mocks:$PATH" BASH_ENV="$PWD/old-bash" THALWEG_BIND=127.0.0.1
        unset THALWEG_IMAGE

        printf '\357\273\277export THALWEG_GRPC_PORT = "1" # mine\r\n\r\nOTHER=$(kept)\r\nTHALWEG_BUCKET=1' >.env
        THALWEG_KAFKA_PORT=2 THALWEG_BROKERS=4 THALWEG_MIRROR='/a b' scripts/cluster up
        cp .env once
        scripts/cluster up | grep ':2, gRPC on .*:1,'
        cmp once deploy/.env
        THALWEG_PROJECT=other scripts/cluster up | grep ':9092, gRPC on .*:50051,'
        cmp once .env
        cat .env

        iconv -t UTF-16 once >.env
        scripts/cluster up 2>&1 || echo refused"#;
    let printed = shell.run(trial, &[("SOURCE", repository().as_os_str())]);
    for line in [
        "export THALWEG_GRPC_PORT = \"1\" # mine\n\nOTHER=$(kept)\n",
        "\nCOMPOSE_FILE=deploy/compose.yaml:deploy/bucket.yaml:deploy/mirror/compose.yaml\n",
        "\nTHALWEG_MIRROR='/a b'\n",
        "\nTHALWEG_BROKERS=4\n",
        "is not UTF-8, which Compose needs; save it again with that encoding\nrefused\n",
    ] {
        assert!(printed.contains(line), "{line}: {printed}");
    }
}

#[test]
fn the_cluster_of_processes_stores_and_returns_records() {
    let Some(shell) = Shell::open("a cluster of processes") else { return };
    let printed = shell.run(&script(PAGE, "cluster"), &[]);
    assert!(printed.contains("\n1000\n"), "{printed}");
}

#[test]
fn the_command_of_the_copiers_unit_copies_and_exits_as_the_unit_expects() {
    let Some(shell) = Shell::open("the copier's unit") else { return };
    let unit = read("deploy/systemd/thalweg-mirror.service");
    let value = |key: &str| unit.lines().find_map(|line| line.strip_prefix(key)).unwrap();
    let copier = value("ExecStart=/usr/local/bin/").replace("/etc/thalweg/", "");
    let trial = r#"
        thalweg standalone --data-dir source --kafka-address 127.0.0.1:9093 \
            --grpc-address 127.0.0.1:50052 --http-address 127.0.0.1:8081 &
        until thalweg health --http-address 127.0.0.1:8081; do sleep 0.2; done
        echo copied | thalweg produce orders --create-topic --bootstrap 127.0.0.1:50052
        printf 'topics = ["orders"]\n[source]\nbootstrap = "127.0.0.1:9093"\n' >mirror.toml
        $COPIER &
        until thalweg consume orders --from earliest | grep copied; do sleep 0.2; done
        kill $!
        wait $!
        env --default-signal=HUP $COPIER 2>copier.log &
        until grep -q 'copier started' copier.log; do sleep 0.2; done
        kill -HUP $!
        wait $! || echo "hangup: $? $(tail -n 1 copier.log)"
        echo 'adress = 1' >>mirror.toml
        $COPIER || echo "invalid file: $?"
    "#;

    let printed = shell.run(&(script(PAGE, "standalone") + trial), &[("COPIER", copier.as_ref())]);

    let refused = format!("invalid file: {}\n", value("RestartPreventExitStatus="));
    assert!(printed.contains(&refused), "{printed}");
    assert!(printed.contains("hangup: 129 thalweg: stopped by SIGHUP"), "{printed}");
}

/// It compiles without optimisation, because optimising is slow and does not depend on where the sources come from.
/// `THALWEG_INSTALL_TARGET_DIR` names a target directory that has the third-party crates already.
#[test]
#[ignore = "compiles the last commit; part of make soak PARTS=builds"]
fn cargo_installs_a_program_that_serves() {
    let Some(shell) = Shell::open("cargo install") else { return };
    let shell = shell.with_patience(Duration::from_secs(2 * 3600));
    let url = format!("file://{}", repository().canonicalize().unwrap().display());
    let prepare = r#"
        unset RUSTC_WORKSPACE_WRAPPER CARGO_TARGET_DIR
        [ -z "${THALWEG_INSTALL_TARGET_DIR:-}" ] || export CARGO_TARGET_DIR="$THALWEG_INSTALL_TARGET_DIR"
        export CARGO_INSTALL_ROOT="$PWD" PATH="$PWD/bin:$PATH"
        cargo() { command cargo "$@" --profile dev; }
    "#;

    let commands = [prepare, &script(PAGE, "cargo"), &script(PAGE, "standalone")].concat();
    let printed = shell.run(&commands, &[("REPOSITORY", url.as_ref())]);

    assert!(shell.directory().join("bin/thalweg").exists());
    assert!(printed.contains("\nhello\n"), "{printed}");
}

#[test]
#[ignore = "boots Debian in a container, which needs root; part of make soak"]
fn systemd_restarts_the_service_after_a_crash_but_not_with_invalid_settings() {
    let Some(shell) = Shell::open("the systemd unit") else { return };
    let shell = shell.with_patience(Duration::from_secs(900));
    pack(&shell);
    let trial = r#"
        show() { systemctl show --value --property "$1" thalweg@standalone; }
        echo kept | thalweg produce orders --create-topic
        echo "owner: $(stat -c %U /var/lib/thalweg/standalone)"
        kill -KILL "$(show MainPID)"
        until [ "$(show NRestarts)" = 1 ] && thalweg health; do sleep 1; done
        echo "after a crash: $(thalweg consume orders --from earliest)"
        kill -HUP "$(show MainPID)"
        until [ "$(show NRestarts)" = 2 ] && thalweg health; do sleep 1; done
        echo "after a hangup: $(thalweg consume orders --from earliest)"
        printf 'topics = ["*"]\n[source]\nbootstrap = "127.0.0.1:1"\n' >/etc/thalweg/mirror.toml
        systemctl start thalweg-mirror
        until thalweg mirror status | grep problem; do sleep 1; done
        echo "copier: $(systemctl is-active thalweg-mirror)"
        systemctl stop thalweg-mirror thalweg@standalone
        echo "stop: $(show Result)"
        echo 'adress = 1' >>/etc/thalweg/standalone.toml
        systemctl start thalweg@standalone || true
        sleep 5
        echo "invalid settings: $(show ActiveState), $(show NRestarts) restarts"
    "#;
    fs::write(shell.directory().join("trial"), script(PAGE, "systemd") + trial).unwrap();

    let boot = repository().join("scripts/lib/with-systemd");
    let printed = shell.run(r#""$BOOT" <trial"#, &[("BOOT", boot.as_os_str())]);

    for line in [
        "owner: thalweg",
        "after a crash: kept",
        "after a hangup: kept",
        "copier: active",
        "stop: success",
        "invalid settings: failed, 0 restarts",
    ] {
        assert!(printed.contains(line), "{line:?} is not in:\n{printed}");
    }
}
