//! `make test-containers`: the cluster of deploy/compose.yaml from outside, part by part. Prints what came of it, fails when anything was broken. The image
//! is the one `THALWEG_IMAGE` names.
//!
//! ```text
//! container-run [PART...]
//!   clients       every kind of client, through the published ports
//!   failover      a broker and a gateway are killed under default clients, which must go on within two seconds
//!   misfortunes   what goes wrong around a container, which says so and recovers
//!   quick-start   the README's four steps, and the commands of docs/guides/quickstart.md
//!   compose       Compose's own commands and the scripts mean one cluster
//!   application   the sample that includes the cluster, plain and secured
//!   last-release  a cluster that the last release has made, under today's files
//!   older-release  a cluster of 0.4.0 is stopped and upgraded
//!   lost-files    a broker and controllers lose their files, and are replaced as the guides say
//!   no-controllers  all controllers are dead for ten minutes, or THALWEG_OUTAGE_SECONDS, under the load of `cluster test`
//!   sequences     a seeded sequence of up, down, restart, kill, scaling and rolling-restart
//!   scaling       Compose's `--scale` from three brokers to six and back, under load
//!   secure        `make up SECURE=1`: users get in, strangers do not, and the scripts still work
//!   tools         the calls of kminion, topicctl and kafka_exporter at the brokers; `tools-secure` on a secured cluster
//!   bucket        `make up BUCKET=1`: every other volume is lost, and the cluster is restored
//!   mirror        `THALWEG_MIRROR=FOLDER make up`: the copier fills a topic, which is then promoted
//!   load          under load, containers are killed, paused, disconnected, scaled, restarted and made anew
//!   figures       how long it takes; not among those that are run without a word
//!   roll          the same load during `scripts/rolling-restart` alone; not among them either
//!   kubernetes, kubernetes-racks, kubernetes-figures      the chart; only within `scripts/dev/test-kubernetes`
//! ```
//!
//! Without a word the parts run in two lanes at once, each with a cluster of its own: they mostly wait. Then `scaling`, `failover` and `no-controllers` run alone,
//! because they measure time.

use std::env;
use std::io::{BufRead as _, BufReader, pipe};
use std::process::{Command, ExitCode};
use std::thread;
use std::time::{Duration, Instant, UNIX_EPOCH};

use strum::VariantArray as _;
use thalweg_testkit::container_run::{Report, Taken};
use thalweg_testkit::containers::Containers;
use thalweg_testkit::{Client, Library, Step, container_run};

/// Of about the same length.
const LANES: [&[&str]; 2] = [
    &["load", "secure", "mirror", "sequences", "tools-secure", "lost-files"],
    &[
        "misfortunes",
        "clients",
        "quick-start",
        "compose",
        "application",
        "last-release",
        "older-release",
        "bucket",
        "tools",
    ],
];

fn main() -> ExitCode {
    let image = env::var("THALWEG_IMAGE").unwrap_or_else(|_| "thalweg:latest".to_owned());
    let parts: Vec<String> = env::args().skip(1).collect();
    let is_well = if parts.is_empty() {
        run_lanes() & run_each(&["scaling", "failover", "no-controllers"])
    } else {
        parts.iter().all(|part| run(part, &image))
    };
    if is_well { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn run_lanes() -> bool {
    thread::scope(|scope| {
        let lanes = LANES.map(|parts| scope.spawn(|| run_each(parts)));
        // All of them, also when one has failed.
        lanes.map(|lane| lane.join().is_ok_and(|is_well| is_well)) == [true; LANES.len()]
    })
}

/// Each part has a process of its own, so that one which fails does not stop the others.
fn run_each(parts: &[&str]) -> bool {
    parts.iter().filter(|part| !in_process(part)).count() == 0
}

/// Runs one part; each of its lines says whose it is.
fn in_process(part: &str) -> bool {
    let program = env::current_exe().expect("this program has a path");
    let (lines, output) = pipe().expect("a pipe");
    let errors = output.try_clone().expect("a pipe");
    let mut child =
        Command::new(program).arg(part).stdout(output).stderr(errors).spawn().expect("it starts");
    for line in BufReader::new(lines).lines().map_while(Result::ok) {
        println!("{part:>11} | {line}");
    }
    let status = child.wait().expect("it is our child");
    if status.code().is_none() {
        // `scripts/dev/test-containers` must not repeat the run for the sake of the other lane.
        println!("{part}: crashed ({status})");
    }
    status.success()
}

/// What is wrong is told by a panic, or by `false`.
fn run(part: &str, image: &str) -> bool {
    let begun = Instant::now();
    let containers = || Containers::prepare(&format!("thalweg-test-{part}"), image);
    let is_well = match part {
        "clients" => {
            container_run::clients(&containers());
            true
        }
        "failover" => {
            container_run::failover(&containers());
            true
        }
        "misfortunes" => {
            container_run::misfortunes(&containers());
            true
        }
        "tools" | "tools-secure" => {
            container_run::tools(&containers(), part == "tools-secure");
            true
        }
        "quick-start" => {
            container_run::quick_start(image);
            true
        }
        "compose" => {
            container_run::compose(image);
            true
        }
        "scaling" => {
            container_run::scaling(image);
            true
        }
        "application" => {
            container_run::application(image);
            true
        }
        "last-release" => {
            container_run::last_release(image);
            true
        }
        "older-release" => {
            container_run::older_release(image);
            true
        }
        "lost-files" => {
            container_run::lost_files(image);
            true
        }
        "no-controllers" => {
            let seconds =
                env::var("THALWEG_OUTAGE_SECONDS").map_or(600, |it| it.parse().expect("a number"));
            container_run::no_controllers(image, Duration::from_secs(seconds));
            true
        }
        "sequences" => {
            let number = |name| env::var(name).ok().map(|it| it.parse().expect("a number"));
            let now = UNIX_EPOCH.elapsed().expect("it is after 1970").as_secs();
            let seed = number("THALWEG_CLUSTER_SEED").unwrap_or(now);
            container_run::sequences(image, seed, number("THALWEG_COMPOSE_STEPS").unwrap_or(20));
            true
        }
        "secure" => {
            container_run::secure(&containers());
            true
        }
        "bucket" => {
            container_run::bucket(&containers());
            true
        }
        "mirror" => {
            container_run::mirror(&containers());
            true
        }
        "load" => load(
            |client| container_run::container_run(&containers(), client, Step::VARIANTS),
            rolls_unnoticed,
        ),
        "roll" => load(
            |client| container_run::container_run(&containers(), client, &[Step::RollingRestart]),
            rolls_unnoticed,
        ),
        "kubernetes" => load(container_run::kubernetes, |taken| taken.unacknowledged == 0),
        "kubernetes-racks" => {
            load(container_run::kubernetes_racks, |taken| taken.unacknowledged == 0)
        }
        "kubernetes-figures" => {
            container_run::kubernetes_figures();
            true
        }
        "figures" => {
            println!("{}", container_run::figures(&containers()));
            true
        }
        _ => {
            println!(
                "no part of this name; there are: {}, scaling, failover, figures, roll",
                LANES.concat().join(", ")
            );
            false
        }
    };
    let word = if is_well { "done" } else { "failed" };
    println!("{part}: {word} after {:.0} s", begun.elapsed().as_secs_f64());
    is_well
}

fn rolls_unnoticed(taken: &Taken) -> bool {
    taken.step != format!("{:?}", Step::RollingRestart) || taken.unacknowledged == 0
}

fn load(run: impl FnOnce(Client) -> Report, is_fine: fn(&Taken) -> bool) -> bool {
    let Some(client) = Client::find(Library::Librdkafka, "container run") else { return false };
    let report = run(client);
    print!("{report}");
    report.verdict.expect_sound();
    report.complaints.is_empty()
        && report.steps.iter().all(|taken| taken.unknown == 0 && is_fine(taken))
}
