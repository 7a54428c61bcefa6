//! The calls to a bucket, and what is common to them: threads, a deadline and metrics.

use std::io::ErrorKind;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{GetOptions, ObjectMeta, ObjectStore, ObjectStoreExt as _, PutPayload};
use prometheus_client::registry::Registry;
use tokio::time::{Instant, timeout_at};

use crate::error::{BucketError, Failure, OpenError, has_io_cause};
use crate::faults::Faults;
use crate::location::Location;
use crate::metrics::{Metrics, Operation};
use crate::options::{BucketOptions, DEADLINE};
use crate::rotation::Rotating;
use crate::store::{self, Store};
use crate::threads::Threads;

/// The most that one call reads, whatever size an object claims.
pub const READ_BYTES_MAX: u64 = 256 << 20;

/// A call gets its deadline once more for this many bytes.
const BYTES_PER_DEADLINE: f64 = (32 << 20) as f64;

/// The size of a page of S3's listings.
const NAMES_PER_CALL: usize = 1000;

/// Paths are relative to the URL's prefix. Calls may be awaited from any runtime.
#[derive(Clone, derive_more::Debug)]
#[debug("Bucket({:?})", self.0.url)]
pub struct Bucket(Arc<Shared>);

struct Shared {
    url: String,
    store: Store,
    runner: Runner,
    deadline: Duration,
    metrics: Metrics,
    keeps_versions: AtomicBool,
}

enum Runner {
    Own(Threads),
    Caller(Faults),
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Listed {
    /// Relative to the folder that was listed.
    pub name: String,
    pub bytes: u64,
}

/// What the work of one call is given.
struct Call {
    objects: Arc<dyn ObjectStore>,
    path: Path,
    /// The bytes that the call moves, as soon as they are known.
    bytes: Arc<AtomicU64>,
}

type Listing = BoxStream<'static, object_store::Result<ObjectMeta>>;

impl Bucket {
    /// Reads the keys and the trusted CAs, but neither calls the bucket nor starts a thread.
    pub fn open(options: BucketOptions) -> Result<Self, OpenError> {
        let location = Location::parse(&options.url)?;
        let (url, deadline) = (location.to_string(), options.deadline);
        let store = match location {
            Location::Directory(_) if options.endpoint.is_some() => {
                let problem = format!("{url} is a directory. Did you mean s3://BUCKET/PREFIX?");
                return Err(OpenError::new("bucket.endpoint", problem));
            }
            Location::Directory(path) => Store::Directory(path),
            Location::Cloud(remote) => Store::Cloud(Arc::new(Rotating::open(remote, options)?)),
        };
        let runner = Runner::Own(Threads::default());
        let (metrics, keeps_versions) = (Metrics::new(), false.into());
        Ok(Self(Arc::new(Shared { url, store, runner, deadline, metrics, keeps_versions })))
    }

    /// For tests. It runs on the caller's runtime, so paused time works.
    pub fn in_memory() -> (Self, Faults) {
        let metrics = Metrics::new();
        let faults = Faults::new(metrics.clone());
        let shared = Shared {
            url: "memory://".to_owned(),
            store: Store::Memory(Arc::new(InMemory::new())),
            runner: Runner::Caller(faults.clone()),
            deadline: DEADLINE,
            metrics,
            keeps_versions: false.into(),
        };
        (Self(Arc::new(shared)), faults)
    }

    /// Stores the parts as one object, which appears whole or not at all, and replaces one of the same name.
    pub async fn put(&self, path: &str, parts: Vec<Bytes>) -> Result<(), BucketError> {
        let payload = PutPayload::from_iter(parts);
        let version = self.call(Operation::Put, path, |call| call.put(payload)).await?;
        // Google numbers its objects whether or not it keeps the old ones.
        let is_kept = version.is_some_and(|it| it != "null") && !self.0.url.starts_with("gs:");
        self.0.keeps_versions.store(is_kept, Relaxed);
        Ok(())
    }

    /// Whether the answer to the last put showed that deleted objects stay as old versions.
    pub fn keeps_versions(&self) -> bool {
        self.0.keeps_versions.load(Relaxed)
    }

    pub async fn get(&self, path: &str) -> Result<Bytes, BucketError> {
        self.read(path, None).await
    }

    /// Exactly these bytes. A range that is empty or passes the object's end is an error.
    pub async fn get_range(&self, path: &str, range: Range<u64>) -> Result<Bytes, BucketError> {
        self.read(path, Some(range)).await
    }

    pub async fn exists(&self, path: &str) -> Result<bool, BucketError> {
        Ok(self.size(path).await?.is_some())
    }

    /// `None` if there is no such object.
    pub async fn size(&self, path: &str) -> Result<Option<u64>, BucketError> {
        if_found(self.call(Operation::Exists, path, Call::find).await)
    }

    /// A missing object is success. A missing bucket is not.
    pub async fn delete(&self, path: &str) -> Result<(), BucketError> {
        if_found(self.call(Operation::Delete, path, Call::delete).await).map(drop)
    }

    /// Deletes what interrupted puts have left below the folder, if their object's own name `goes`. Only a directory has such remains.
    pub async fn delete_unfinished(
        &self,
        folder: &str,
        goes: impl Fn(&str) -> bool + Send + 'static,
    ) -> Result<(), BucketError> {
        let Store::Directory(root) = &self.0.store else { return Ok(()) };
        let place = root.join(folder);
        let deletion = move || store::delete_unfinished(&place, &goes);
        self.call(Operation::List, folder, |_| async {
            Ok(tokio::task::spawn_blocking(deletion).await.map_err(std::io::Error::from)??)
        })
        .await
    }

    /// Every object below the folder, however deep, in any order. `""` is the whole bucket. An error ends the stream.
    pub fn list(&self, folder: &str) -> BoxStream<'static, Result<Listed, BucketError>> {
        let begin = Some((self.clone(), folder.to_owned(), None));
        let pages = stream::try_unfold(begin, |next| async move {
            let Some((bucket, folder, listing)) = next else { return Ok(None) };
            let (page, rest) =
                bucket.call(Operation::List, &folder, |call| call.list(listing)).await?;
            let next = rest.map(|rest| (bucket, folder, Some(rest)));
            Ok::<_, BucketError>(Some((stream::iter(page).map(Ok), next)))
        });
        pages.try_flatten().boxed()
    }

    /// The names of the folders right below this one, in any order. It does not look into them.
    pub async fn folders(&self, folder: &str) -> Result<Vec<String>, BucketError> {
        self.call(Operation::List, folder, Call::folders).await
    }

    /// The URL, which has no secrets.
    pub fn describe(&self) -> &str {
        &self.0.url
    }

    pub fn register(&self, registry: &mut Registry) {
        self.0.metrics.register(registry);
    }

    async fn read(&self, path: &str, range: Option<Range<u64>>) -> Result<Bytes, BucketError> {
        let read = self.call(Operation::Get, path, |call| call.get(range)).await?;
        Ok(match &self.0.runner {
            Runner::Own(_) => read,
            Runner::Caller(faults) => faults.damage(read),
        })
    }

    async fn call<T, F>(
        &self,
        operation: Operation,
        name: &str,
        work: impl FnOnce(Call) -> F + Send + 'static,
    ) -> Result<T, BucketError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Failure>> + Send + 'static,
    {
        let Shared { url, store, runner, deadline, metrics, .. } = &*self.0;
        let path = parse_path(name, operation).map_err(|failure| failure.at(url, name))?;
        let moved = Arc::new(AtomicU64::new(0));
        let (store, bytes) = (store.clone(), moved.clone());
        let work =
            async move { work(Call { objects: store.reach(operation).await?, path, bytes }).await }
                .boxed();

        let began = Instant::now();
        metrics.began(operation);
        let result = match runner {
            Runner::Own(threads) => threads.run(within(*deadline, moved.clone(), work)).await,
            Runner::Caller(faults) => within(*deadline, moved.clone(), faults.disturb(work)).await,
        };
        let is_answered = matches!(result, Ok(_) | Err(Failure::NotFound));
        metrics.ended(operation, began.elapsed(), is_answered.then(|| moved.load(Relaxed)));
        result.map_err(|failure| failure.at(url, name))
    }
}

impl Call {
    /// Returns the version that the store gave the object.
    async fn put(self, payload: PutPayload) -> Result<Option<String>, Failure> {
        self.bytes.store(payload.content_length() as u64, Relaxed);
        let mut retries = 0..3;
        loop {
            let error = match self.objects.put(&self.path, payload.clone()).await {
                Ok(stored) => return Ok(stored.version),
                Err(error) => error,
            };
            // In a directory, a delete removes the folders that it leaves empty, also one that this put has just made.
            if !has_io_cause(&error, ErrorKind::NotFound) || retries.next().is_none() {
                return Err(error.into());
            }
        }
    }

    async fn get(self, range: Option<Range<u64>>) -> Result<Bytes, Failure> {
        let options = GetOptions::new().with_range(range.clone());
        let found = self.objects.get_opts(&self.path, options).await?;
        if let Some(range) = range.filter(|range| *range != found.range) {
            let size = found.meta.size;
            return Err(Failure::Other(format!("it has {size} bytes, too few for {range:?}")));
        }
        let bytes = found.range.end - found.range.start;
        if bytes > READ_BYTES_MAX {
            return Err(Failure::TooLarge(bytes));
        }
        self.bytes.store(bytes, Relaxed);
        Ok(found.bytes().await?)
    }

    async fn find(self) -> Result<u64, Failure> {
        match self.objects.head(&self.path).await.map_err(Failure::from) {
            // The answer to HEAD has no body, so only a GET tells a missing object from a missing bucket.
            Err(Failure::NotFound) => Ok(self.objects.get(&self.path).await?.meta.size),
            other => other.map(|meta| meta.size),
        }
    }

    async fn delete(self) -> Result<(), Failure> {
        Ok(self.objects.delete(&self.path).await?)
    }

    async fn folders(self) -> Result<Vec<String>, Failure> {
        let found = self.objects.list_with_delimiter(Some(&self.path)).await?;
        Ok(found.common_prefixes.iter().filter_map(Path::filename).map(str::to_owned).collect())
    }

    /// The next page, and the listing if it has more.
    async fn list(self, begun: Option<Listing>) -> Result<(Vec<Listed>, Option<Listing>), Failure> {
        let mut listing = begun.unwrap_or_else(|| self.objects.list(Some(&self.path)));
        let mut page = Vec::new();
        while let Some(object) = listing.try_next().await? {
            let name: Path =
                object.location.prefix_match(&self.path).into_iter().flatten().collect();
            // Consoles mark a folder with an empty object of its own name.
            if !name.as_ref().is_empty() {
                page.push(Listed { name: name.into(), bytes: object.size });
            }
            if page.len() == NAMES_PER_CALL {
                return Ok((page, Some(listing)));
            }
        }
        Ok((page, None))
    }
}

/// Refuses `..`, so no path leads out of the prefix.
fn parse_path(name: &str, operation: Operation) -> Result<Path, Failure> {
    Path::parse(name)
        .ok()
        .filter(|path| operation == Operation::List || !path.as_ref().is_empty())
        .ok_or_else(|| Failure::Other("this is not a valid path".to_owned()))
}

fn if_found<T>(result: Result<T, BucketError>) -> Result<Option<T>, BucketError> {
    match result {
        Err(BucketError::NotFound { .. }) => Ok(None),
        other => other.map(Some),
    }
}

/// The deadline grows with `bytes`, which a read learns only from the beginning of its answer.
async fn within<T>(
    deadline: Duration,
    bytes: Arc<AtomicU64>,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let began = Instant::now();
    let allowed = || deadline.mul_f64(1.0 + bytes.load(Relaxed) as f64 / BYTES_PER_DEADLINE);
    let mut work = pin!(work);
    loop {
        let after = allowed();
        match timeout_at(began + after, &mut work).await {
            Ok(result) => return result,
            Err(_) if allowed() > after => {}
            Err(_) => return Err(Failure::TimedOut(after)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_deadline_grows_once_the_size_is_known() {
        let (began, bytes) = (Instant::now(), Arc::new(AtomicU64::new(0)));
        let work = async {
            bytes.store(64 << 20, Relaxed);
            std::future::pending::<Result<(), _>>().await
        };
        assert!(matches!(within(DEADLINE, bytes.clone(), work).await, Err(Failure::TimedOut(_))));
        assert_eq!(began.elapsed(), DEADLINE * 3);
    }
}
