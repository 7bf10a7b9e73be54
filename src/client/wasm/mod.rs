//! WebAssembly programs. The only module that uses wasmtime.
//!
//! **Guarantee.** A program can only turn its input into its output. It has no files, sockets, clocks or randomness. If
//! it traps, loops, uses too much memory or returns invalid output, its task fails with a [`ProgramError`] that names
//! the limit, and the node is otherwise unaffected.
//!
//! **Method.** Each attempt at a task has its own instance ([`Executable::start`]), with its own memory, fuel and time.
//! The compiled code counts fuel itself, and checks an epoch that a thread advances with time; the host approves each
//! growth of memory. Records are passed as [packed batches](roundtable_compute::programs::Records).
//! `program.wit` in this directory defines the interface. WASI functions exist, but do nothing.
//!
//! With lists of lists instead of packed batches, the calls of a word count took five times as long as the counting;
//! with packed batches they take a fifth of it. The cost of fuel and epochs was too small to measure.

mod limits;
mod running;
mod survey;
#[cfg(test)]
mod tests;
mod ticker;
mod wasi;
#[cfg(test)]
mod written;

use std::fmt;
use std::sync::Arc;

use wasmtime::component::{Component, ComponentExportIndex, InstancePre, Linker};
use wasmtime::{Config, Engine};

use limits::HostState;
use roundtable_compute::programs::{
    Executable, Instance, Limits, MAX_COMPONENT_BYTES, MAX_ERROR_BYTES, MAX_OUTPUT_BATCH_BYTES, ProgramError,
    Shape,
};
use running::Running;
use ticker::Ticker;

/// The interface that a component exports.
pub const INTERFACE: &str = "roundtable:job/program@0.1.0";
/// The limits of `describe`.
const DESCRIBE_LIMITS: Limits =
    Limits { fuel: 100_000_000, memory_bytes: 256 * 1024 * 1024, time_ms: 10_000, output_bytes: 0 };
/// Most bytes that the host copies for one result of a program, or one call of a WASI function: both halves of the
/// largest batch, and a little more.
const HOST_CALL_BYTES: usize = 2 * MAX_OUTPUT_BATCH_BYTES + 1024 * 1024;
/// Most resource handles of an attempt.
const MAX_HANDLES: usize = 1000;

/// Why a component is not a valid program.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LoadError {
    /// The component is too large.
    #[error("it has {bytes} bytes, more than {MAX_COMPONENT_BYTES}")]
    TooLarge {
        /// Its size.
        bytes: usize,
    },
    /// The component cannot be read, or is not valid.
    #[error("it is not a WebAssembly component: {0}")]
    NotComponent(String),
    /// Compiling the component would take too much time or memory.
    #[error("{0} is too complex to be compiled safely")]
    TooComplex(&'static str),
    /// The component imports something that programs cannot use.
    #[error("it imports {0}: a program can import nothing but WASI 0.2")]
    Import(String),
    /// The component does not export the interface.
    #[error("it does not export {INTERFACE}")]
    NoInterface,
    /// The component does not export a function of the interface.
    #[error("it does not export `{0}` of {INTERFACE}")]
    Lacks(&'static str),
    /// A function has the wrong type.
    #[error("its `{function}` does not match {INTERFACE}: {reason}")]
    WrongType {
        /// The function.
        function: &'static str,
        /// What is wrong.
        reason: String,
    },
    /// The call to `describe` failed.
    #[error("its `describe` failed: {0}")]
    Describe(ProgramError),
}

impl From<LoadError> for ProgramError {
    fn from(error: LoadError) -> Self {
        Self::component(error)
    }
}

/// This machine cannot run WebAssembly programs.
#[derive(Debug, thiserror::Error)]
#[error("WebAssembly programs can't run on this machine: {0}")]
pub struct Unsupported(String);

/// Runs WebAssembly programs. One per process is enough.
pub struct Runtime {
    engine: Engine,
    ticker: Ticker,
}

impl Runtime {
    /// Creates the runtime and its ticker thread.
    ///
    /// # Errors
    /// If wasmtime does not support this machine's processor or operating system.
    pub fn new() -> Result<Arc<Self>, Unsupported> {
        let mut config = Config::new();
        config
            .consume_fuel(true)
            .epoch_interruption(true)
            // The results of a program must not depend on the processor.
            .relaxed_simd_deterministic(true)
            .cranelift_nan_canonicalization(true)
            .wasm_backtrace_max_frames(None)
            .generate_address_map(false);
        let engine = Engine::new(&config).map_err(|error| Unsupported(format!("{error:#}")))?;
        let ticker = Ticker::start(engine.clone()).map_err(|error| Unsupported(error.to_string()))?;
        Ok(Arc::new(Self { engine, ticker }))
    }

    /// Compiles a component, and calls its `describe`. Takes about one second of a processor per megabyte; blocks the
    /// thread.
    ///
    /// # Errors
    /// If the component is not a valid program.
    pub fn load(self: &Arc<Self>, bytes: &[u8]) -> Result<CompiledProgram, LoadError> {
        if bytes.len() > MAX_COMPONENT_BYTES {
            return Err(LoadError::TooLarge { bytes: bytes.len() });
        }
        survey::survey(bytes)?;
        let component = Component::from_binary(&self.engine, bytes)
            .map_err(|error| LoadError::NotComponent(short(&error)))?;
        let exports = Exports::find(&component)?;
        let mut linker = Linker::new(&self.engine);
        wasi::link(&mut linker, &component)?;
        let instance =
            linker.instantiate_pre(&component).map_err(|error| LoadError::Import(short(&error)))?;
        let mut program =
            CompiledProgram { runtime: Arc::clone(self), instance, exports, shape: Shape::default() };
        program.shape =
            Running::begin(&program, &DESCRIBE_LIMITS).map_err(LoadError::Describe)?.describe()?;
        Ok(program)
    }
}

impl fmt::Debug for Runtime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Runtime").finish_non_exhaustive()
    }
}

/// The text of an error, cut to a limit.
fn short(error: &wasmtime::Error) -> String {
    format!("{error:#}").chars().take(MAX_ERROR_BYTES / 4).collect()
}

/// The functions that a component exports.
#[derive(Debug, Clone, Copy)]
struct Exports {
    describe: ComponentExportIndex,
    start: ComponentExportIndex,
    map: ComponentExportIndex,
    combine: ComponentExportIndex,
    reduce: ComponentExportIndex,
}

impl Exports {
    fn find(component: &Component) -> Result<Self, LoadError> {
        let interface = component.get_export_index(None, INTERFACE).ok_or(LoadError::NoInterface)?;
        let find = |name| component.get_export_index(Some(&interface), name).ok_or(LoadError::Lacks(name));
        Ok(Self {
            describe: find("describe")?,
            start: find("start")?,
            map: find("map")?,
            combine: find("combine")?,
            reduce: find("reduce")?,
        })
    }
}

/// A compiled component; created by [`Runtime::load`].
#[derive(Clone)]
pub struct CompiledProgram {
    runtime: Arc<Runtime>,
    instance: InstancePre<HostState>,
    exports: Exports,
    shape: Shape,
}

impl CompiledProgram {
    /// Approximate bytes of memory that it uses while it does not run.
    pub fn code_bytes(&self) -> usize {
        let image = self.instance.component().image_range();
        image.end.addr() - image.start.addr()
    }
}

impl Executable for CompiledProgram {
    fn shape(&self) -> Shape {
        self.shape
    }

    fn start(&self, arguments: &[Vec<u8>], limits: &Limits) -> Result<Box<dyn Instance>, ProgramError> {
        let mut running = Running::begin(self, limits)?;
        running.start(arguments)?;
        Ok(Box::new(running))
    }
}

impl fmt::Debug for CompiledProgram {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CompiledProgram").field("shape", &self.shape).finish_non_exhaustive()
    }
}
