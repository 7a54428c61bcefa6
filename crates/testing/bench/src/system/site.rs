//! The programs to measure, and the work directory with their data and logs.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use clap::Args;

use crate::error::Error;

/// What the systems are made of, and where they run.
#[derive(Debug, Clone, Args)]
pub(crate) struct Site {
    /// The `thalweg` program.
    #[arg(long, default_value = "target/release/thalweg")]
    pub(super) thalweg: PathBuf,
    /// Directory of Apache Kafka's jars, from `scripts/install-kafka`. Without it, only Thalweg is
    /// measured.
    #[arg(long)]
    pub(super) kafka_jars: Option<PathBuf>,
    /// Directory for data and logs, on the file system to measure. Data from earlier runs in it is
    /// deleted.
    #[arg(long, default_value = "target/compare")]
    work: PathBuf,
}

impl Site {
    /// A work directory of its own, for one of several systems that run at the same time.
    pub(crate) fn part(&self, number: usize) -> Self {
        Self { work: self.work.join(format!("system-{number}")), ..self.clone() }
    }

    /// Deletes the data of earlier runs, and nothing else that may be there. Before the first run and after the last one, never between:
    /// where many files have just been deleted, ext4 without a journal is slow to make new ones, for minutes.
    pub(crate) fn clear(&self) -> Result<(), Error> {
        let aside = (0..).map(|number| self.aside(number)).take_while(|path| path.exists());
        for data in aside.chain([self.data()].into_iter().filter(|path| path.exists())) {
            fs::remove_dir_all(data)?;
        }
        Ok(())
    }

    /// The offset up to which the running server has compacted the topic's first partition.
    pub(crate) fn clean_end(&self, topic: &str) -> Option<u64> {
        // Our log directory, and Kafka's.
        let log_dirs = [self.data().join("logs"), self.data()];
        let read =
            |log_dir: &PathBuf| fs::read_to_string(log_dir.join("cleaner-offset-checkpoint")).ok();
        let checkpoint = log_dirs.iter().find_map(read)?;
        checkpoint
            .lines()
            .find_map(|line| line.strip_prefix(topic)?.strip_prefix(" 0 ")?.parse().ok())
    }

    /// Makes an empty data directory. Waits until the previous run's blocks are freed, so that the next run does not pay for that.
    pub(super) fn renew_data(&self) -> Result<(), Error> {
        let data = self.data();
        if data.exists() {
            empty(&data)?;
            let free = (0..).map(|number| self.aside(number)).find(|path| !path.exists());
            fs::rename(&data, free.expect("there are not so many"))?;
        }
        fs::create_dir_all(&data)?;
        self.flush()
    }

    /// Waits until the file system has written all its dirty pages.
    pub(crate) fn flush(&self) -> Result<(), Error> {
        Ok(rustix::fs::syncfs(File::open(&self.work)?).map_err(io::Error::from)?)
    }

    /// The path of a log or a settings file. It outlasts the data.
    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.work.join(name)
    }

    /// As [`Self::file`], before any server has made the work directory.
    pub(crate) fn new_file(&self, name: &str) -> Result<PathBuf, Error> {
        fs::create_dir_all(&self.work)?;
        Ok(self.file(name))
    }

    pub(super) fn data(&self) -> PathBuf {
        self.work.join("data")
    }

    /// Where the emptied data of a run waits for its deletion.
    fn aside(&self, number: u32) -> PathBuf {
        self.work.join(format!("aside-{number}"))
    }
}

/// Gives back the space of all files, which stay.
fn empty(directory: &Path) -> Result<(), Error> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            empty(&entry.path())?;
        } else {
            File::options().write(true).open(entry.path())?.set_len(0)?;
        }
    }
    Ok(())
}
