//! One attempt at a task: an instance with its limits.

use wasmtime::Store;
use wasmtime::component::{
    ComponentExportIndex, ComponentNamedList, ComponentType, Instance as ComponentInstance, Lift, Lower,
};

use super::limits::HostState;
use super::ticker::Ticker;
use super::{CompiledProgram, Exports, HOST_CALL_BYTES, LoadError, MAX_HANDLES, Runtime, short};
use roundtable_compute::programs::{
    Groups, Instance, Limits, MAX_OUTPUT_BATCH_BYTES, Pairs, ProgramError, Records, Shape,
};

/// `batch` of the interface, as an argument.
#[derive(ComponentType, Lower)]
#[component(record)]
struct BatchIn<'a> {
    bytes: &'a [u8],
    ends: &'a [u32],
}

/// `groups`.
#[derive(ComponentType, Lower)]
#[component(record)]
struct GroupsIn<'a> {
    bytes: &'a [u8],
    ends: &'a [u32],
    counts: &'a [u32],
}

impl<'a> From<&'a Groups> for GroupsIn<'a> {
    fn from(groups: &'a Groups) -> Self {
        Self { bytes: groups.bytes(), ends: groups.ends(), counts: groups.counts() }
    }
}

/// `batch` of the interface, as a result. It is a copy, because the program frees the original before its call returns.
/// [`HOST_CALL_BYTES`] limits its size.
#[derive(ComponentType, Lift)]
#[component(record)]
struct BatchOut {
    bytes: Vec<u8>,
    ends: Vec<u32>,
}

/// `shape`.
#[derive(ComponentType, Lift)]
#[component(record)]
struct ShapeOut {
    combine: bool,
    reduce: bool,
}

type Answer<T> = Result<T, String>;

/// A running program.
pub(super) struct Running {
    runtime: std::sync::Arc<Runtime>,
    store: Store<HostState>,
    instance: ComponentInstance,
    exports: Exports,
    limits: Limits,
    /// The rest of its time limit.
    ticks_left: u64,
    /// Bytes that the program may still return.
    output_left: u64,
}

impl Running {
    /// Creates an instance. This may run code of the program.
    pub(super) fn begin(program: &CompiledProgram, limits: &Limits) -> Result<Self, ProgramError> {
        let runtime = std::sync::Arc::clone(&program.runtime);
        let mut store = Store::new(&runtime.engine, HostState::new(limits));
        store.limiter(|attempt| attempt);
        store.set_hostcall_fuel(HOST_CALL_BYTES);
        store.set_max_component_handles(MAX_HANDLES);
        store.set_fuel(limits.fuel).map_err(|error| ProgramError::trapped(short(&error)))?;
        let ticks = Ticker::ticks(limits.time_ms);
        store.set_epoch_deadline(ticks);
        let watch = runtime.ticker.watch();
        let instance = program.instance.instantiate(&mut store);
        let ticks_left = ticks.saturating_sub(watch.ticks());
        drop(watch);
        let instance = instance.map_err(|error| store.data().error(&error, limits))?;
        let exports = program.exports;
        let limits = *limits;
        Ok(Self { runtime, store, instance, exports, limits, ticks_left, output_left: limits.output_bytes })
    }

    /// Checks the types of the program's functions, and returns its shape.
    pub(super) fn describe(&mut self) -> Result<Shape, LoadError> {
        let Exports { describe, start, map, combine, reduce } = self.exports;
        self.check::<(), (ShapeOut,)>("describe", describe)?;
        self.check::<(&[Vec<u8>],), (Answer<()>,)>("start", start)?;
        self.check::<(BatchIn<'_>,), (Answer<BatchOut>,)>("map", map)?;
        self.check::<(GroupsIn<'_>,), (Answer<BatchOut>,)>("combine", combine)?;
        self.check::<(GroupsIn<'_>,), (Answer<BatchOut>,)>("reduce", reduce)?;
        let ShapeOut { combine, reduce } = self.call(describe, ()).map_err(LoadError::Describe)?;
        Ok(Shape { combine, reduce })
    }

    fn check<P, R>(&mut self, function: &'static str, index: ComponentExportIndex) -> Result<(), LoadError>
    where
        P: ComponentNamedList + Lower,
        R: ComponentNamedList + Lift,
    {
        let typed = self.instance.get_typed_func::<P, R>(&mut self.store, index);
        typed.map(|_| ()).map_err(|error| LoadError::WrongType { function, reason: short(&error) })
    }

    /// Passes the arguments to the program.
    pub(super) fn start(&mut self, arguments: &[Vec<u8>]) -> Result<(), ProgramError> {
        let answer: Answer<()> = self.call(self.exports.start, (arguments,))?;
        answer.map_err(ProgramError::arguments)
    }

    /// Calls a function within the remaining limits.
    fn call<P, R>(&mut self, function: ComponentExportIndex, parameters: P) -> Result<R, ProgramError>
    where
        P: ComponentNamedList + Lower,
        (R,): ComponentNamedList + Lift,
    {
        let typed = self.instance.get_typed_func::<P, (R,)>(&mut self.store, function);
        let watch = self.runtime.ticker.watch();
        self.store.set_epoch_deadline(self.ticks_left);
        let result = typed.and_then(|typed| typed.call(&mut self.store, parameters));
        self.ticks_left = self.ticks_left.saturating_sub(watch.ticks());
        result.map(|(result,)| result).map_err(|error| self.store.data().error(&error, &self.limits))
    }

    /// Calls a function that returns a batch, and counts the batch against the limits of output.
    fn call_for_batch<P: ComponentNamedList + Lower>(
        &mut self,
        function: ComponentExportIndex,
        parameters: P,
    ) -> Result<BatchOut, ProgramError> {
        let answer: Answer<BatchOut> = self.call(function, parameters)?;
        let batch = answer.map_err(ProgramError::failed)?;
        let (bytes, ends) = (batch.bytes.len(), size_of_val(batch.ends.as_slice()));
        if bytes.max(ends) > MAX_OUTPUT_BATCH_BYTES {
            return Err(ProgramError::TooMuchOutput { limit: MAX_OUTPUT_BATCH_BYTES as u64 });
        }
        let left = self.output_left.checked_sub((bytes + ends) as u64);
        self.output_left = left.ok_or(ProgramError::TooMuchOutput { limit: self.limits.output_bytes })?;
        Ok(batch)
    }
}

impl Instance for Running {
    fn renew_limits(&mut self) {
        self.ticks_left = Ticker::ticks(self.limits.time_ms);
        // This fails only for an engine without fuel, and `begin` has shown that it has some.
        drop(self.store.set_fuel(self.limits.fuel));
    }

    fn map(&mut self, records: &Records, out: &mut Pairs) -> Result<(), ProgramError> {
        let batch = BatchIn { bytes: records.bytes(), ends: records.ends() };
        let BatchOut { bytes, ends } = self.call_for_batch(self.exports.map, (batch,))?;
        out.append(&bytes, ends.into_iter()).map_err(ProgramError::bad_output)
    }

    fn combine(&mut self, groups: &Groups, out: &mut Pairs) -> Result<(), ProgramError> {
        let BatchOut { bytes, ends } =
            self.call_for_batch(self.exports.combine, (GroupsIn::from(groups),))?;
        out.append(&bytes, ends.into_iter()).map_err(ProgramError::bad_output)
    }

    fn reduce(&mut self, groups: &Groups, out: &mut Records) -> Result<(), ProgramError> {
        let BatchOut { bytes, ends } = self.call_for_batch(self.exports.reduce, (GroupsIn::from(groups),))?;
        out.append(&bytes, ends.into_iter()).map_err(ProgramError::bad_output)
    }
}
