//! WebAssembly programs on a node: each is fetched and compiled once, however many tasks need it at the same time, and
//! cached within limits.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use tokio::sync::{OnceCell, Semaphore};

use super::Service;
use roundtable_client::wasm::{CompiledProgram, Runtime};
use roundtable_client::{DatasetError, UploadError};
use roundtable_compute::programs::{Executable, ProgramError};
use roundtable_core::sync::lock;
use roundtable_core::vec_map::VecMap;
use roundtable_wire::{Site, WorkError};

/// Most compiled programs in the cache.
const MAX_KEPT: usize = 64;
/// Most bytes of machine code in the cache.
const MAX_KEPT_BYTES: usize = 256 * 1024 * 1024;

/// The WebAssembly programs of a node.
#[derive(Debug)]
pub(super) struct UploadedPrograms {
    /// Created on first use; `None` if this machine does not support it.
    runtime: OnceLock<Option<Arc<Runtime>>>,
    /// Compile one component at a time: it takes a processor, and much memory.
    compiling: Arc<Semaphore>,
    /// Also caches failures: an invalid component stays invalid.
    cache: SharedCache<Result<Arc<CompiledProgram>, ProgramError>>,
}

impl UploadedPrograms {
    pub(super) fn new() -> Self {
        Self {
            runtime: OnceLock::new(),
            compiling: Arc::new(Semaphore::new(1)),
            cache: SharedCache::new(MAX_KEPT, MAX_KEPT_BYTES),
        }
    }

    /// The program with this hash, ready to run.
    pub(super) async fn find(
        &self,
        sha256: [u8; 32],
        service: &Service,
    ) -> Result<Arc<dyn Executable>, WorkError> {
        let runtime = self.runtime.get_or_init(|| {
            Runtime::new()
                .inspect_err(|error| tracing::warn!(%error, "WebAssembly programs can't run on this machine"))
                .ok()
        });
        let Some(runtime) = runtime.clone() else { return Err(WorkError::NoProgram) };
        let load = async move {
            let component = match service.client.internal().uploaded(&sha256).await {
                Ok(component) => component,
                Err(UploadError::Program(error)) => return Ok((Err(error), 0)),
                Err(UploadError::Dataset(DatasetError::NotFound)) => return Err(WorkError::NoProgram),
                Err(error) => {
                    return Err(WorkError::Refused(format!("the program could not be fetched: {error}")));
                }
            };
            let permit = Arc::clone(&self.compiling).acquire_owned().await.map_err(|_| WorkError::Ended)?;
            let load = move || {
                let loaded = runtime.load(&component);
                // Held until the work ends, even if the caller no longer waits.
                drop(permit);
                loaded
            };
            let loaded = service.compute(load).await?;
            let bytes = loaded.as_ref().map_or(0, CompiledProgram::code_bytes);
            Ok((loaded.map(Arc::new).map_err(ProgramError::from), bytes))
        };
        match self.cache.get(sha256, load).await? {
            Ok(program) => Ok(program),
            Err(error) => Err(WorkError::Program { site: Site::Start, error }),
        }
    }
}

/// Values by a hash. Each is computed once, however many callers need it at the same time. The least recently used ones
/// are evicted.
struct SharedCache<T> {
    most: usize,
    most_bytes: usize,
    kept: Mutex<CachedValues<T>>,
}

struct CachedValues<T> {
    values: VecMap<[u8; 32], Value<T>>,
    /// Counts the requests.
    asked: u64,
}

struct Value<T> {
    /// The value and its bytes; empty while it is being computed.
    cell: Arc<OnceCell<(T, usize)>>,
    /// The number of its last request.
    asked: u64,
}

impl<T: Clone> SharedCache<T> {
    fn new(most: usize, most_bytes: usize) -> Self {
        Self { most, most_bytes, kept: Mutex::new(CachedValues { values: VecMap::new(), asked: 0 }) }
    }

    /// The value for this hash. If there is none, and no other caller is computing it, `make` returns it with its
    /// bytes. Errors are not cached.
    async fn get<E>(
        &self,
        hash: [u8; 32],
        make: impl Future<Output = Result<(T, usize), E>>,
    ) -> Result<T, E> {
        let cell = self.kept().ask(hash, None);
        let made = cell.get_or_try_init(|| make).await.map(|(value, _)| value.clone());
        let mut kept = self.kept();
        if made.is_ok() {
            // The entry may have been evicted meanwhile.
            kept.ask(hash, Some(cell));
            kept.cut(self.most, self.most_bytes);
        } else {
            kept.values.retain(|other, value| *other != hash || value.cell.initialized());
        }
        made
    }

    fn kept(&self) -> MutexGuard<'_, CachedValues<T>> {
        lock(&self.kept)
    }
}

impl<T> CachedValues<T> {
    /// The cell for this hash: the cached one, else `cell`, else an empty one.
    fn ask(&mut self, hash: [u8; 32], cell: Option<Arc<OnceCell<(T, usize)>>>) -> Arc<OnceCell<(T, usize)>> {
        self.asked += 1;
        let new = || Value { cell: cell.unwrap_or_default(), asked: 0 };
        let value = self.values.entry(hash).or_insert_with(new);
        value.asked = self.asked;
        Arc::clone(&value.cell)
    }

    /// Evicts the least recently used values, but never the last one.
    fn cut(&mut self, most: usize, most_bytes: usize) {
        loop {
            let bytes: usize =
                self.values.values().filter_map(|value| value.cell.get()).map(|(_, bytes)| bytes).sum();
            if self.values.len() <= 1 || (self.values.len() <= most && bytes <= most_bytes) {
                return;
            }
            let oldest = self.values.iter().min_by_key(|(_, value)| value.asked).map(|(hash, _)| *hash);
            oldest.map(|hash| self.values.remove(&hash));
        }
    }
}

impl<T> std::fmt::Debug for SharedCache<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SharedCache").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::future::ready;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::future::join_all;

    use super::*;

    const fn hash(number: u8) -> [u8; 32] {
        [number; 32]
    }

    /// Whether a value is cached, so that `make` is not called.
    async fn has(cache: &SharedCache<u8>, number: u8) -> bool {
        cache.get(hash(number), ready(Err(()))).await.is_ok()
    }

    #[tokio::test]
    async fn a_value_is_computed_once_for_concurrent_callers() {
        let cache = SharedCache::new(4, 100);
        let made = AtomicUsize::new(0);
        let ask = || {
            cache.get(hash(1), async {
                tokio::task::yield_now().await;
                made.fetch_add(1, Ordering::Relaxed);
                Ok::<_, Infallible>((7, 10))
            })
        };
        assert_eq!(join_all((0..20).map(|_| ask())).await, vec![Ok(7); 20]);
        assert_eq!(made.load(Ordering::Relaxed), 1);
    }

    #[tokio::test]
    async fn after_a_failure_the_next_caller_computes_the_value() {
        let cache = SharedCache::new(4, 100);
        let failing = cache.get(hash(1), async {
            tokio::task::yield_now().await;
            Err(())
        });
        let (failed, made) = tokio::join!(failing, cache.get(hash(1), ready(Ok::<_, ()>((7, 10)))));
        assert_eq!((failed, made), (Err(()), Ok(7)));
        assert!(has(&cache, 1).await && !has(&cache, 2).await);
        assert_eq!(cache.kept().values.len(), 1);
    }

    #[tokio::test]
    async fn recently_used_values_are_kept() {
        let cache = SharedCache::new(3, 100);
        for number in 1..=3 {
            cache.get(hash(number), ready(Ok::<_, ()>((number, 10)))).await.unwrap();
        }
        assert!(has(&cache, 1).await);
        cache.get(hash(4), ready(Ok::<_, ()>((4, 10)))).await.unwrap();
        assert!(!has(&cache, 2).await && has(&cache, 1).await);
        // A value larger than the limit evicts all others, but is itself cached.
        cache.get(hash(5), ready(Ok::<_, ()>((5, 1000)))).await.unwrap();
        assert!(has(&cache, 5).await && !has(&cache, 1).await && !has(&cache, 4).await);
    }
}
