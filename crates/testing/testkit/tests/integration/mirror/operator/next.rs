//! The operator types what the first line of `thalweg mirror status` says, and answers what that command asks.

use std::thread;
use std::time::{Duration, Instant};

use thalweg_testkit::Operator as _;

use super::users::Side::Here;
use super::users::{AUDIT, BILLING, INVOICES, NIGHTLY, ORDERS};
use super::{FILES, Operator, advice};
use crate::mirror::status;

/// Advice that leads nowhere fails the test after this time.
const PATIENCE: Duration = Duration::from_secs(240);

impl Operator {
    /// Types each command as it is printed, up to the dry run with which the advice ends. That gives up a sound way back too. Unless the
    /// team `is_leaving`, it then opens that again, so that later steps can still return. Returns whether the advice led through one.
    pub(super) fn follow_next(&mut self, file: usize, is_leaving: bool) -> bool {
        let was_sound = self.follow_to_the_end(file);
        if was_sound && !is_leaving {
            self.must(file, "promote FILE --all --back");
        }
        was_sound
    }

    fn follow_to_the_end(&mut self, file: usize) -> bool {
        let (begun, mut was_sound) = (Instant::now(), false);
        loop {
            let (line, said) = self.next(file);
            assert!(begun.elapsed() < PATIENCE, "the advice leads nowhere:\n{said}");
            match Vec::from_iter(line.split(' '))[..] {
                // The copier runs, and has yet to report.
                ["status"] | ["run", "FILE"] => {}
                ["plan", "FILE"] => {
                    // The problem stands until the copier's next report, and nobody deletes a group that they have just moved.
                    let has_moved = self.users.place(NIGHTLY, ORDERS) == Here;
                    if said.contains("group nightly belongs at the source") && !has_moved {
                        self.users.forget_nightly_here();
                    }
                    self.mirror(file, &line).ok();
                    thread::sleep(Duration::from_secs(3));
                }
                ["promote", .., "--dry-run"] => {
                    let refusal = self.mirror(file, &line).err();
                    let causes = ["add --producers-stopped", "group nightly belongs at the source"];
                    assert!(refusal.is_none_or(|it| causes.iter().any(|why| it.contains(why))));
                    return was_sound;
                }
                ["rescue", .., "--dry-run"] => {
                    self.must(file, &line);
                    return was_sound;
                }
                ["sync", "FILE", id] => {
                    let group = [AUDIT, BILLING, NIGHTLY].into_iter().find(|it| *it == id).unwrap();
                    let refusal = self.mirror(file, &line).err();
                    assert!(refusal.as_ref().is_none_or(|it| it.contains("--replace-offsets")));
                    // Only trials and resets make such a conflict.
                    refusal
                        .inspect(|_| drop(self.must(file, &format!("{line} --replace-offsets"))));
                    self.users.move_group(group, FILES[file].1[0], Here);
                }
                ["finish", ..] => {
                    was_sound = self.has_way_back(file) && !said.contains("\nhalted: ");
                    self.must(file, &line);
                }
                ["promote", .., "--back"] => drop(self.must(file, &line)),
                ["rescue", ..] => self.rescue(file, &line),
                _ => panic!("nothing calls for this advice:\n{said}"),
            }
            thread::sleep(Duration::from_secs(1));
        }
    }

    /// After a return without Thalweg, until the file's topics follow Kafka again.
    pub(super) fn recopy_as_told(&mut self, file: usize) {
        let begun = Instant::now();
        loop {
            let (line, said) = self.next(file);
            assert!(begun.elapsed() < PATIENCE, "the advice leads nowhere:\n{said}");
            if line.starts_with("recopy") {
                self.must(file, &format!("{line} --accept-data-loss"));
            } else if !["demoted", "writing-back"]
                .iter()
                .any(|it| said.contains(&format!("  {it}")))
            {
                return;
            }
            thread::sleep(Duration::from_secs(1));
        }
    }

    /// The team finds out who wrote the late records: only an old instance of the job writes invoices.
    fn rescue(&mut self, file: usize, line: &str) {
        let are_repeats = line.contains(INVOICES);
        match self.mirror(file, line) {
            // The advice stands until the copier's next report, and a second rescue finds nothing.
            Ok(said) => {
                assert!(!(are_repeats && said.contains("only at the source")), "nobody was asked")
            }
            Err(said) => {
                let flag = if are_repeats { "--leave" } else { "--accept-repeats" };
                self.must(file, advice(&said, &format!("{line} {flag}")).unwrap());
            }
        }
    }

    /// The command for one file's topics, and all that `status` says.
    fn next(&self, file: usize) -> (String, String) {
        let topics = FILES[file].1.iter().filter(|it| !status(&self.here, it).is_null());
        let said =
            self.here.ok(&format!("mirror status {}", Vec::from_iter(topics.copied()).join(" ")));
        let first = said.lines().next().filter(|it| it.starts_with("next")).unwrap();
        eprintln!("{first}");
        (first.rsplit_once(": thalweg mirror ").unwrap().1.to_owned(), said)
    }
}
