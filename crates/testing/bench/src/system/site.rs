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
    /// Directory of Apache Kafka's jars, from `scripts/dev/install-kafka`. Without it, only Thalweg is
    /// measured.
    #[arg(long)]
    pub(crate) kafka_jars: Option<PathBuf>,
    /// A setting of Thalweg, by its key in the configuration file. Repeat it to add more. A
    /// baseline does not get it.
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = parse_setting)]
    pub(super) settings: Vec<(String, String)>,
    /// Directory for data and logs, on the file system to measure. Data from earlier runs in it is
    /// deleted.
    #[arg(long, default_value = "target/compare")]
    work: PathBuf,
    /// Takes the data instead of the work directory.
    #[arg(skip)]
    volume: Option<PathBuf>,
    /// If there are any, each takes the data of one broker of a cluster.
    #[arg(skip)]
    broker_volumes: Vec<PathBuf>,
}

impl Site {
    /// A work directory of its own, for one of several systems that run at the same time.
    pub(crate) fn part(&self, number: usize) -> Self {
        let name = format!("system-{number}");
        let volume = self.volume.as_ref().map(|volume| volume.join(&name));
        let broker_volumes = self.broker_volumes.iter().map(|volume| volume.join(&name)).collect();
        Self { work: self.work.join(name), volume, broker_volumes, ..self.clone() }
    }

    /// With the data on another file system. The logs stay in the work directory.
    pub(crate) fn on(&self, volume: &Path) -> Self {
        Self { volume: Some(volume.to_owned()), ..self.clone() }
    }

    /// With a new file system for each broker.
    pub(crate) fn with_broker_volumes(&self, broker_volumes: Vec<PathBuf>) -> Self {
        Self { broker_volumes, ..self.clone() }
    }

    /// The running servers' directories of the topic's partitions, also those that Kafka has renamed for deletion.
    pub(crate) fn directories_of(&self, topic: &str) -> Vec<PathBuf> {
        let (mut found, mut open) = (Vec::new(), self.broker_volumes.clone());
        open.push(self.data());
        while let Some(directory) = open.pop() {
            // A server may delete a directory at any moment.
            for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
                let name = entry.file_name();
                let rest = name.to_str().and_then(|name| name.strip_prefix(topic));
                if rest.is_some_and(|rest| rest.starts_with('-')) {
                    found.push(entry.path());
                } else if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    open.push(entry.path());
                }
            }
        }
        found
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

    /// Makes an empty data directory. Waits until the previous run's blocks are freed, so that the next run does not pay for that.
    pub(super) fn renew_data(&self) -> Result<(), Error> {
        let data = self.data();
        if data.exists() {
            empty(&data)?;
            let free = (0..).map(|number| self.aside(number)).find(|path| !path.exists());
            fs::rename(&data, free.expect("there are not so many"))?;
        }
        fs::create_dir_all(&data)?;
        fs::create_dir_all(&self.work)?;
        self.broker_volumes.iter().try_for_each(fs::create_dir_all)?;
        self.flush()
    }

    /// Waits until the file systems have written all their dirty pages.
    pub(crate) fn flush(&self) -> Result<(), Error> {
        for volume in self.broker_volumes.iter().map(PathBuf::as_path).chain([self.volume()]) {
            rustix::fs::syncfs(File::open(volume)?).map_err(io::Error::from)?;
        }
        Ok(())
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
        self.volume().join("data")
    }

    /// `number` counts from 1.
    pub(super) fn data_of_broker(&self, number: usize) -> PathBuf {
        let volume = self.broker_volumes.get(number - 1).cloned();
        volume.unwrap_or_else(|| self.data()).join(format!("broker-{number}"))
    }

    /// A file of `thalweg security init`.
    pub(crate) fn secret(&self, name: &str) -> PathBuf {
        self.data().join("secrets").join(name)
    }

    /// A directory on the data's file system.
    pub(crate) fn volume(&self) -> &Path {
        self.volume.as_ref().unwrap_or(&self.work)
    }

    /// Where the emptied data of a run waits for its deletion.
    fn aside(&self, number: u32) -> PathBuf {
        self.volume().join(format!("aside-{number}"))
    }
}

fn parse_setting(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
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
