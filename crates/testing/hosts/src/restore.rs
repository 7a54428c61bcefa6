//! F47: a broker's whole disk is copied, and put back later when it is the last one in sync and the first to start.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use thalweg_env::fs::{self, EntryKind, Fs, SimFs};
use turmoil::Sim;

use crate::brokers::{self, BROKERS, Seen};
use crate::disk::PLACE;
use crate::nemesis::Nemesis;

const COPIED_AT: Duration = Duration::from_secs(5);
const OTHERS_END_AT: Duration = Duration::from_secs(9);

/// Longer than the controller takes to miss the others.
const RESTORED_AFTER: Duration = Duration::from_secs(2);

const BRIEFLY: Duration = Duration::from_millis(200);
const FOR_LONG: Duration = Duration::from_secs(7);

/// Each file with its bytes.
type Files = Vec<(PathBuf, Vec<u8>)>;

#[derive(Debug)]
pub(crate) struct Restore {
    broker: String,
    step: Step,
}

#[derive(Debug)]
enum Step {
    Copy,
    EndOthers(Files),
    PutBack(Files, Duration),
    Done,
}

impl Restore {
    pub(crate) fn new(seed: u64) -> Self {
        Self { broker: brokers::name(seed % BROKERS + 1), step: Step::Copy }
    }

    pub(crate) fn is_done(&self) -> bool {
        matches!(self.step, Step::Done)
    }

    /// Does what is due by now.
    pub(crate) fn act(
        &mut self,
        sim: &mut Sim<'_>,
        nemesis: &mut Nemesis,
        seen: &Seen,
    ) -> io::Result<()> {
        let (now, name) = (sim.elapsed(), &self.broker);
        let serves = || seen.logs.lock().get(name).is_some_and(|(_, dir)| dir.strong_count() > 0);
        self.step = match std::mem::replace(&mut self.step, Step::Done) {
            Step::Copy if now >= COPIED_AT && serves() => {
                let disk = nemesis.cut_power_for(sim, name, BRIEFLY);
                seen.logs.lock().remove(name);
                Step::EndOthers(files_in(&disk, Path::new(PLACE))?)
            }
            // Without a session since the copy, nothing would go back.
            Step::EndOthers(files) if now >= OTHERS_END_AT && serves() => {
                for other in (1..=BROKERS).map(brokers::name).filter(|other| other != name) {
                    nemesis.cut_power_for(sim, &other, FOR_LONG);
                }
                Step::PutBack(files, now + RESTORED_AFTER)
            }
            Step::PutBack(files, at) if now >= at => {
                put_back(&nemesis.cut_power_for(sim, name, BRIEFLY), &files)?;
                seen.trace.note_at(now, format_args!("{name} is restored from a copy"));
                Step::Done
            }
            waiting => waiting,
        };
        Ok(())
    }
}

fn files_in(disk: &SimFs, folder: &Path) -> io::Result<Files> {
    let mut files = Vec::new();
    for entry in disk.list(folder)? {
        let path = folder.join(entry.name);
        match entry.kind {
            EntryKind::Directory => files.extend(files_in(disk, &path)?),
            _ => files.extend(fs::read_whole(disk, &path, u64::MAX)?.map(|bytes| (path, bytes))),
        }
    }
    Ok(files)
}

fn put_back(disk: &SimFs, files: &Files) -> io::Result<()> {
    fs::remove_dir_all(disk, Path::new(PLACE))?;
    for (path, bytes) in files {
        fs::create_dir_all(disk, path.parent().expect("a file is in a folder"))?;
        fs::replace_whole(disk, path, bytes)?;
    }
    Ok(())
}
