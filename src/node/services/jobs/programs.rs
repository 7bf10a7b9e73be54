//! The programs of a member, and single attempts to run them.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::Service;
use super::offers::Offers;
use super::uploaded::UploadedPrograms;
use roundtable_client::ProgramsError;
use roundtable_client::internal::Clock;
use roundtable_compute::programs::{
    Executable, Instance, Limits, MAX_ARGUMENT_BYTES, MAX_ARGUMENTS, Program, ProgramError, ProgramName,
    Shape, TaskError, ready,
};
use roundtable_core::data_dir::is_full;
use roundtable_core::vec_map::VecMap;
use roundtable_wire::{ProgramCall, ProgramRef, Site, WorkError};

/// Programs by name and version, built-in or registered by the embedding process; and WebAssembly programs by their
/// hash; and commands.
#[derive(Debug)]
pub(crate) struct Programs {
    by_name: VecMap<String, VecMap<u32, Arc<dyn Executable>>>,
    uploaded: UploadedPrograms,
    pub(super) offers: Offers,
}

impl Programs {
    /// The built-in programs and these.
    pub(crate) fn new(registered: &[Program]) -> Result<Self, ProgramsError> {
        let mut by_name: VecMap<String, VecMap<u32, Arc<dyn Executable>>> = VecMap::new();
        for program in ready::programs().iter().chain(registered) {
            let ProgramName { name, version } = program.name().clone();
            if !program.name().is_sound() {
                return Err(ProgramsError::Name(program.name().clone()));
            }
            let versions = by_name.entry(name).or_default();
            if versions.insert(version.unwrap_or_default(), program.executable()).is_some() {
                return Err(ProgramsError::Twice(program.name().clone()));
            }
        }
        Ok(Self { by_name, uploaded: UploadedPrograms::new(), offers: Offers::default() })
    }

    /// Adds commands, unless the swarm is open.
    pub(crate) fn offering(self, offers: Offers, is_open: bool) -> Result<Self, ProgramsError> {
        for (at, offer) in offers.all.iter().enumerate() {
            let name = ProgramName { name: offer.name.clone(), version: None };
            if is_open {
                return Err(ProgramsError::Open);
            } else if !name.is_sound() {
                return Err(ProgramsError::Name(name));
            } else if self.by_name.contains_key(&offer.name)
                || offers.all[..at].iter().any(|other| other.name == offer.name)
            {
                return Err(ProgramsError::Twice(name));
            }
        }
        Ok(Self { offers, ..self })
    }

    /// A program and its version; WebAssembly programs have version 0.
    pub(super) async fn find(
        &self,
        program: &ProgramRef,
        service: &Service,
    ) -> Result<(u32, Arc<dyn Executable>), WorkError> {
        match program {
            ProgramRef::Named { name, version } => self.named(name, *version),
            ProgramRef::Uploaded { sha256 } => Ok((0, self.uploaded.find(*sha256, service).await?)),
        }
    }

    fn named(&self, name: &str, version: Option<u32>) -> Result<(u32, Arc<dyn Executable>), WorkError> {
        let versions = self.by_name.get(name).ok_or(WorkError::NoProgram)?;
        let found = match version {
            Some(version) => versions.get_key_value(&version),
            None => versions.iter().next_back(),
        };
        found.map(|(version, found)| (*version, Arc::clone(found))).ok_or(WorkError::NoProgram)
    }
}

/// A program for one attempt at a task, with its limits.
pub(super) struct Execution {
    executable: Arc<dyn Executable>,
    call: ProgramCall,
    stop: CancellationToken,
    clock: Clock,
}

impl Execution {
    /// Finds the program and checks its arguments and limits. Cancel `stop` when the result is no longer needed.
    pub(super) async fn prepare(
        service: &Service,
        call: ProgramCall,
        stop: CancellationToken,
    ) -> Result<Self, WorkError> {
        let bytes: usize = call.arguments.iter().map(|argument| argument.len()).sum();
        let is_possible = call.arguments.len() <= MAX_ARGUMENTS
            && bytes <= MAX_ARGUMENT_BYTES
            && call.limits.are_possible();
        if !is_possible {
            return Err(WorkError::Limit);
        }
        let (_, executable) = service.programs.find(&call.program, service).await?;
        Ok(Self { executable, call, stop, clock: service.client.internal().clock() })
    }

    /// The program's shape and limits.
    pub(super) fn about(&self) -> (Shape, &Limits) {
        (self.executable.shape(), &self.call.limits)
    }

    /// Bytes of memory that the program itself may use.
    pub(super) fn own_memory(&self) -> u64 {
        match self.call.program {
            ProgramRef::Uploaded { .. } => self.call.limits.memory_bytes,
            // Unknown for native functions.
            ProgramRef::Named { .. } => 0,
        }
    }

    pub(super) fn start(&self) -> Result<Box<dyn Instance>, WorkError> {
        let arguments: Vec<Vec<u8>> = self.call.arguments.iter().map(|argument| argument.to_vec()).collect();
        self.executable
            .start(&arguments, &self.call.limits)
            .map_err(|error| WorkError::Program { site: Site::Start, error })
    }

    /// Fails if the result is no longer needed.
    pub(super) fn is_wanted(&self) -> Result<(), TaskError> {
        if self.stop.is_cancelled() { Err(TaskError::Ended) } else { Ok(()) }
    }

    /// Returns a check to call between batches: whether to go on. The time limit counts from this call.
    pub(super) fn go_on(&self) -> impl Fn() -> Result<(), TaskError> {
        let began = (self.clock)();
        let limit_ms = self.call.limits.time_ms;
        move || {
            self.is_wanted()?;
            if (self.clock)().since(began) > Duration::from_millis(limit_ms) {
                return Err(ProgramError::OutOfTime { limit_ms }.into());
            }
            Ok(())
        }
    }
}

/// Converts the error of a program, its output or its input to that of the task.
pub(super) fn failed(error: TaskError, site: Site) -> WorkError {
    match error {
        TaskError::Program(error) => WorkError::Program { site, error },
        TaskError::Io(error) if is_full(&error) => WorkError::DiskFull,
        TaskError::Io(error) => WorkError::Disk(error.to_string()),
        TaskError::Source { .. } | TaskError::NoRun { .. } => WorkError::UnexpectedAnswer,
        TaskError::Ended => WorkError::Ended,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_requested_or_the_newest_version_is_found() {
        let own = |version| Program::new("own", version);
        let programs = Programs::new(&[own(3), own(12)]).unwrap();
        let find = |name: &str, version| programs.named(name, version).map(|(version, _)| version);
        assert_eq!([find("own", None), find("own", Some(3))], [Ok(12), Ok(3)]);
        assert_eq!(find("word-count", None), Ok(1));
        assert_eq!(
            [find("own", Some(4)), find("none", None)],
            [Err(WorkError::NoProgram), Err(WorkError::NoProgram)]
        );
        assert!(matches!(Programs::new(&[own(3), own(3)]), Err(ProgramsError::Twice(_))));
        assert!(matches!(Programs::new(&[Program::new("count", 1)]), Err(ProgramsError::Twice(_))));
        assert!(matches!(Programs::new(&[Program::new("a b", 1)]), Err(ProgramsError::Name(_))));
    }
}
