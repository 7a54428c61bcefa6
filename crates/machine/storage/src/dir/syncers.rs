//! Threads that sync segments side by side. The file system then commits once for all of them, and the disk flushes its cache once or twice.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use thalweg_env::fs::File;

const THREADS_MAX: usize = 16;

/// Threads begin when they are first needed, and end with this.
#[derive(Debug, Default)]
pub(super) struct Syncers(Vec<Syncer>);

#[derive(Debug)]
struct Syncer {
    files: Sender<Arc<dyn File>>,
    outcomes: Receiver<io::Result<()>>,
}

impl Syncers {
    /// Syncs the files while the caller does `meanwhile`, and fails if any sync does. With one file, or without threads, they are synced
    /// after it.
    pub(super) fn sync_beside<T>(
        &mut self,
        files: &[Arc<dyn File>],
        has_threads: bool,
        meanwhile: impl FnOnce() -> T,
    ) -> (T, io::Result<()>) {
        let wanted = if has_threads && files.len() > 1 { files.len().min(THREADS_MAX) } else { 0 };
        self.0.extend((self.0.len()..wanted).map_while(Syncer::start));
        let syncers = &self.0[..wanted.min(self.0.len())];
        if syncers.is_empty() {
            return (meanwhile(), files.iter().try_for_each(|file| file.sync_data()));
        }
        if let Err(error) = files.iter().try_for_each(|file| file.await_writeback()) {
            return (meanwhile(), Err(error));
        }
        for (file, syncer) in files.iter().zip(syncers.iter().cycle()) {
            // A thread that has ended is noticed when its outcome is due.
            let _ = syncer.files.send(Arc::clone(file));
        }
        let done = meanwhile();
        // Every outcome is taken, so that none is mistaken for that of a later sync.
        let outcomes: Vec<_> =
            syncers.iter().cycle().take(files.len()).map(Syncer::outcome).collect();
        (done, outcomes.into_iter().collect())
    }
}

impl Syncer {
    fn start(number: usize) -> Option<Self> {
        let ((files, to_sync), (synced, outcomes)) = (channel::<Arc<dyn File>>(), channel());
        let run = move || to_sync.into_iter().try_for_each(|file| synced.send(file.sync_data()));
        std::thread::Builder::new().name(format!("log-sync-{number}")).spawn(run).ok()?;
        Some(Self { files, outcomes })
    }

    fn outcome(&self) -> io::Result<()> {
        self.outcomes.recv().map_err(io::Error::other)?
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use thalweg_env::fs::{Fault, Fs as _, OpenMode, SimFs, read_whole};

    use super::*;

    const FILES: u64 = 40;

    fn path(number: u64) -> String {
        format!("/{number}")
    }

    fn written(fs: &SimFs) -> Vec<Arc<dyn File>> {
        let create = |number| fs.open(Path::new(&path(number)), OpenMode::CreateNew).unwrap();
        let files: Vec<_> = (0..FILES).map(create).collect();
        fs.sync_dir(Path::new("/")).unwrap();
        files.iter().for_each(|file| file.write_all_at(b"batch", 0).unwrap());
        files
    }

    #[test]
    fn every_file_is_durable_on_return() {
        let fs = SimFs::new(1);
        Syncers::default().sync_beside(&written(&fs), true, || ()).1.unwrap();
        fs.restart_after_power_cut();
        for number in 0..FILES {
            assert_eq!(read_whole(&fs, Path::new(&path(number)), 9).unwrap().unwrap(), b"batch");
        }
    }

    /// D1.
    #[test]
    fn the_failure_of_any_sync_is_reported() {
        let mut syncers = Syncers::default();
        for failing in 0..FILES {
            let fs = SimFs::new(1);
            let files = written(&fs);
            fs.inject(fs.operations() + failing, Fault::Io);
            assert!(syncers.sync_beside(&files, true, || ()).1.is_err(), "{failing}");
        }
    }
}
