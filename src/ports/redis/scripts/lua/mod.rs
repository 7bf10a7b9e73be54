//! Runs scripts in Lua 5.1, as Redis does.
//!
//! **Sandbox.** Scripts have no files, no other libraries, and cannot load compiled code, which Lua does not verify. They
//! cannot change what later scripts see: `prelude.lua` says how. Their memory is limited, with what functions in Rust make for them.
//! Every 100 instructions a
//! hook looks whether they must stop; from then on it raises an error at every instruction, so no `pcall` holds it up.
//! Functions in Rust look, too, as an instruction that calls one can take long.
//! Functions of Lua's own library that could be made to run for years, or to crash the process, are replaced:
//! `patterns` and `strings` have those that search.

mod bits;
mod json;
mod json_decoder;
mod msgpack;
mod patterns;
mod redis;
mod strings;
mod structs;
mod values;

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use mlua::chunk::ChunkMode;
use mlua::{
    FromLuaMulti, Function, HookTriggers, IntoLuaMulti, Lua, LuaOptions, LuaString, MultiValue, StdLib,
    Table, Value, VmState,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{Invocation, Script, ScriptHash};
use crate::redis::reply::{Protocol, Reply};

/// Whether this binary can run scripts.
pub(in crate::redis) const IS_BUILT_IN: bool = true;

/// Memory of one script, in bytes, with what it has not collected.
const MAX_BYTES: usize = 64 * 1024 * 1024;
/// Memory that may stay in use between scripts, in bytes: for those that are compiled.
const MAX_IDLE_BYTES: usize = 16 * 1024 * 1024;
/// Instructions between two looks whether a script must stop. One may copy a text of 30 MB.
const CHECK_INSTRUCTIONS: u32 = 100;
/// Longest error of a command, and longest name of a text that a script compiles, in bytes.
const MAX_ERROR_BYTES: usize = 1024;
/// Compiled scripts, per thread.
const MAX_COMPILED: usize = 256;
/// The name of scripts in errors.
const CHUNK_NAME: &str = "@user_script";

/// Runs the commands of a script. `None`: the script must stop.
type Commands<'a> = dyn FnMut(Vec<Vec<u8>>) -> Option<Reply> + 'a;

/// Runs one script after the other.
#[derive(Debug, Default)]
pub(in crate::redis) struct Interpreter(Option<LuaState>);

impl Interpreter {
    /// Compiles a script. The error is the answer to the client.
    pub(in crate::redis) fn check(&mut self, script: &Script) -> Result<(), Reply> {
        self.compile(script).map(drop)
    }

    /// Runs a script. `None`: it was stopped.
    pub(in crate::redis) fn run(
        &mut self,
        script: &Script,
        invocation: &Invocation,
        stop: &Arc<AtomicBool>,
        call: &mut Commands<'_>,
    ) -> Option<Reply> {
        let function = match self.compile(script) {
            Ok(function) => function,
            Err(refusal) => return Some(refusal),
        };
        let state = self.0.as_ref()?;
        state.control.begin(invocation.seed, stop);
        let result = state.run(script.hash, function, invocation, call);
        state.lua.remove_hook();
        let was_stopped = state.control.must_stop();
        if !state.is_clean() {
            self.0 = None;
        }
        (!was_stopped).then(|| result.unwrap_or_else(|error| Reply::error(text_of(&error))))
    }

    fn compile(&mut self, script: &Script) -> Result<Function, Reply> {
        let had_others = self.0.is_some();
        let mut compiled = self.try_compile(script);
        if had_others && is_fault_of_state(&compiled) {
            // Scripts that were compiled earlier may hold all memory.
            self.0 = None;
            compiled = self.try_compile(script);
        }
        if is_fault_of_state(&compiled) {
            self.0 = None;
        }
        compiled.map_err(|error| {
            Reply::error(format!("Error compiling script (new function): {}", text_of(&error)))
        })
    }

    fn try_compile(&mut self, script: &Script) -> mlua::Result<Function> {
        let state = match &mut self.0 {
            Some(state) => state,
            none => none.insert(LuaState::new()?),
        };
        if let Some(compiled) = state.compiled.get(&script.hash) {
            return Ok(compiled.clone());
        }
        if state.compiled.len() >= MAX_COMPILED {
            state.compiled.clear();
        }
        let function = state.load(script.lua())?;
        state.compiled.insert(script.hash, function.clone());
        Ok(function)
    }
}

/// Whether compiling has failed for another reason than a syntax error, such as a lack of memory.
fn is_fault_of_state(compiled: &mlua::Result<Function>) -> bool {
    compiled.as_ref().is_err_and(|error| !matches!(error, mlua::Error::SyntaxError { .. }))
}

/// A state of Lua, with what scripts find in it.
struct LuaState {
    lua: Lua,
    control: Rc<Control>,
    /// What scripts have for their globals.
    environment: Table,
    /// The table behind it, which scripts cannot reach.
    globals: Table,
    /// The library `redis`. Its functions that run commands are other ones for each script.
    redis: Table,
    /// Lua 5.1 doesn't protect a chunk's name from the garbage collector while it compiles. Strings are interned, so
    /// this reference keeps the name alive.
    _chunk_name: LuaString,
    fields: values::Fields,
    run: Function,
    is_intact: Function,
    compiled: HashMap<ScriptHash, Function>,
}

impl fmt::Debug for LuaState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("State").field("bytes", &self.lua.used_memory()).finish_non_exhaustive()
    }
}

/// What functions in Rust know of the running script.
#[derive(Debug)]
struct Control {
    stop: RefCell<Arc<AtomicBool>>,
    /// It ends with its next instruction, whatever it does.
    is_stopped: Cell<bool>,
    random: RefCell<StdRng>,
    /// In which form it gets replies.
    protocol: Cell<Protocol>,
    json: Cell<json::Settings>,
}

impl Control {
    fn begin(&self, seed: u64, stop: &Arc<AtomicBool>) {
        self.stop.replace(Arc::clone(stop));
        self.is_stopped.set(false);
        self.random.replace(StdRng::seed_from_u64(seed));
        self.protocol.set(Protocol::Resp2);
        self.json.set(json::Settings::default());
    }

    /// Whether the running script must end, because the caller no longer waits for its result.
    fn must_stop(&self) -> bool {
        self.is_stopped.get() || self.stop.borrow().load(Ordering::Relaxed)
    }

    /// The error with which the running script ends.
    fn stop(self: &Rc<Self>, lua: &Lua) -> mlua::Error {
        self.is_stopped.set(true);
        let stopped = mlua::Error::runtime("stopped");
        self.watch(lua, 1).err().unwrap_or(stopped)
    }

    /// Looks after this many instructions, again and again, whether the script must stop.
    fn watch(self: &Rc<Self>, lua: &Lua, instructions: u32) -> mlua::Result<()> {
        let control = Rc::clone(self);
        lua.set_global_hook(HookTriggers::new().every_nth_instruction(instructions), move |lua, _| {
            if control.must_stop() {
                return Err(control.stop(lua));
            }
            Ok(VmState::Continue)
        })
    }
}

impl LuaState {
    fn new() -> mlua::Result<Self> {
        let libraries = StdLib::STRING | StdLib::TABLE | StdLib::MATH;
        let lua = Lua::new_with(libraries, LuaOptions::new())?;
        let control = Rc::new(Control {
            stop: RefCell::default(),
            is_stopped: Cell::new(false),
            random: RefCell::new(StdRng::seed_from_u64(0)),
            protocol: Cell::default(),
            json: Cell::default(),
        });
        lua.set_app_data(Rc::clone(&control));
        let native = native(&lua, &control)?;
        let redis = native.raw_get("redis")?;
        let prelude = lua.load(include_str!("prelude.lua")).set_name(values::PRELUDE_NAME);
        let parts: Table = prelude.call(&native)?;
        lua.set_memory_limit(MAX_BYTES)?;
        Ok(Self {
            environment: parts.raw_get("environment")?,
            globals: parts.raw_get("globals")?,
            fields: values::Fields::new(&lua)?,
            run: parts.raw_get("run")?,
            is_intact: parts.raw_get("is_intact")?,
            compiled: HashMap::new(),
            _chunk_name: lua.create_string(CHUNK_NAME)?,
            lua,
            control,
            redis,
        })
    }

    fn load(&self, text: &[u8]) -> mlua::Result<Function> {
        let chunk = self.lua.load(text).set_name(CHUNK_NAME).set_mode(ChunkMode::Text);
        chunk.set_environment(self.environment.clone()).into_function()
    }

    fn run(
        &self,
        hash: ScriptHash,
        function: Function,
        invocation: &Invocation,
        call: &mut Commands<'_>,
    ) -> mlua::Result<Reply> {
        let lua = &self.lua;
        self.globals.raw_set("KEYS", values::strings(lua, &invocation.keys)?)?;
        self.globals.raw_set("ARGV", values::strings(lua, &invocation.arguments)?)?;
        self.control.watch(lua, CHECK_INSTRUCTIONS)?;
        let call = RefCell::new(call);
        let called =
            |lua: &Lua, words: &MultiValue| called(lua, &self.control, &mut **call.borrow_mut(), words);
        let (is_done, value): (bool, Value) = lua.scope(|scope| {
            let raising = scope.create_function(|lua, words: MultiValue| match called(lua, &words)? {
                Reply::Error(error) => Err(command_error(error)),
                reply => values::value(lua, &reply, self.control.protocol.get()),
            })?;
            let returning = scope.create_function(|lua, words: MultiValue| {
                values::value(lua, &called(lua, &words)?, self.control.protocol.get())
            })?;
            self.redis.raw_set("call", raising)?;
            self.redis.raw_set("pcall", returning)?;
            self.run.call(function)
        })?;
        let protocol = self.control.protocol.get();
        Ok(if is_done {
            self.fields.reply(&value, protocol, &self.control)
        } else {
            values::failure(&value, hash)
        })
    }

    /// Whether the next script finds the state as this one did.
    fn is_clean(&self) -> bool {
        self.control.is_stopped.set(false);
        if self.lua.used_memory() > MAX_IDLE_BYTES {
            let collected = self.lua.gc_collect();
            if collected.is_err() || self.lua.used_memory() > MAX_IDLE_BYTES {
                return false;
            }
        }
        self.is_intact.call(()).unwrap_or(false)
    }
}

/// Runs a command for `redis.call` and `redis.pcall`.
fn called(
    lua: &Lua,
    control: &Rc<Control>,
    call: &mut Commands<'_>,
    words: &MultiValue,
) -> mlua::Result<Reply> {
    match values::words(words) {
        Ok(words) => call(words).ok_or_else(|| control.stop(lua)),
        Err(why) => Ok(Reply::error(why)),
    }
}

/// An error with a code, as commands answer it. Scripts see a table.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct CommandError(String);

/// Lua does not know of its memory, so it must be short.
fn command_error(mut error: String) -> mlua::Error {
    if error.len() > MAX_ERROR_BYTES {
        error = String::from_utf8_lossy(&error.as_bytes()[..MAX_ERROR_BYTES]).into_owned();
    }
    mlua::Error::external(CommandError(error))
}

/// The functions that `prelude.lua` needs.
fn native(lua: &Lua, control: &Rc<Control>) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    table.raw_set("locate", lua.create_function(values::locate)?)?;
    table.raw_set("error", lua.create_function(values::error)?)?;
    table.raw_set("load", lua.create_function(load)?)?;
    table.raw_set("redis", redis::library(lua, control)?)?;
    strings::extend(&table, lua, control)?;

    let libraries = lua.create_table()?;
    for name in ["table", "coroutine"] {
        libraries.raw_set(name, lua.create_table()?)?;
    }
    libraries.raw_set("string", strings::library(lua, control)?)?;
    libraries.raw_set("math", random(lua, control)?)?;
    libraries.raw_set("bit", bits::library(lua)?)?;
    libraries.raw_set("cjson", json::library(lua, control)?)?;
    libraries.raw_set("cmsgpack", msgpack::library(lua)?)?;
    libraries.raw_set("struct", structs::library(lua)?)?;
    table.raw_set("libraries", libraries)?;
    Ok(table)
}

/// Fails if the running script must end: no hook looks while a function in Rust runs.
fn check_stop(lua: &Lua) -> mlua::Result<()> {
    let control = lua.app_data_ref::<Rc<Control>>().map(|control| Rc::clone(&control));
    match control {
        Some(control) if control.must_stop() => Err(control.stop(lua)),
        _ => Ok(()),
    }
}

/// Fails if a function in Rust must not make a text of this length: it counts as memory of the script.
fn fits(lua: &Lua, bytes: usize) -> Result<(), String> {
    // Most are short, and asking Lua takes time.
    if bytes > MAX_ERROR_BYTES && bytes > MAX_BYTES.saturating_sub(lua.used_memory()) {
        return Err("not enough memory".to_owned());
    }
    Ok(())
}

/// Adds a function to a table. Its errors say which line called it.
fn define<A: FromLuaMulti, R: IntoLuaMulti>(
    lua: &Lua,
    table: &Table,
    name: &'static str,
    function: impl Fn(&Lua, A) -> Result<R, String> + 'static,
) -> mlua::Result<()> {
    let run = move |lua: &Lua, arguments: A| {
        check_stop(lua)?;
        function(lua, arguments).map_err(|why| {
            let location = lua.inspect_stack(1, |caller| {
                let source = caller.source().short_src;
                let line = caller.current_line();
                source.zip(line).map(|(source, line)| format!("{source}:{line}: "))
            });
            mlua::Error::runtime(location.flatten().unwrap_or_default() + &why)
        })
    };
    table.raw_set(name, lua.create_function(run)?)
}

/// Random numbers that are the same when the script begins again.
fn random(lua: &Lua, control: &Rc<Control>) -> mlua::Result<Table> {
    let math = lua.create_table()?;
    let drawn = Rc::clone(control);
    let random = move |_: &Lua, (one, other, more): (Option<f64>, Option<f64>, MultiValue)| {
        if !more.is_empty() {
            return Err("wrong number of arguments".to_owned());
        }
        let fraction: f64 = drawn.random.borrow_mut().random();
        let Some(one) = one else { return Ok(fraction) };
        let (low, high) = other.map_or((1.0, one.trunc()), |other| (one.trunc(), other.trunc()));
        if low > high {
            let position = if other.is_some() { 2 } else { 1 };
            return Err(format!("bad argument #{position} to 'random' (interval is empty)"));
        }
        Ok((fraction * (high - low + 1.0)).floor() + low)
    };
    define(lua, &math, "random", random)?;
    let seeded = Rc::clone(control);
    let seed = move |_: &Lua, seed: f64| {
        seeded.random.replace(StdRng::seed_from_u64(seed.to_bits()));
        Ok(Value::Nil)
    };
    define(lua, &math, "randomseed", seed)?;
    Ok(math)
}

/// Compiles a text for a script, with the globals of scripts. Returns nil and an error if it doesn't compile.
fn load(
    lua: &Lua,
    (environment, text, name): (Table, LuaString, Option<LuaString>),
) -> mlua::Result<(Option<Function>, Option<String>)> {
    check_stop(lua)?;
    // By default, the text is its own name.
    let name = name.as_ref().unwrap_or(&text).as_bytes();
    let name = String::from_utf8_lossy(&name[..name.len().min(MAX_ERROR_BYTES)]);
    let name = name.split('\0').next().unwrap_or_default();
    // Keeps the name alive during compilation; see `LuaState::_chunk_name`.
    let _name = lua.create_string(name)?;
    let text = text.as_bytes();
    let chunk = lua.load(&*text).set_name(name).set_mode(ChunkMode::Text);
    match chunk.set_environment(environment).into_function() {
        Ok(function) => Ok((Some(function), None)),
        Err(error) => Ok((None, Some(text_of(&error)))),
    }
}

/// The words of an error, without where in Rust it arose.
fn text_of(error: &mlua::Error) -> String {
    match error {
        mlua::Error::SyntaxError { message: text, .. }
        | mlua::Error::RuntimeError(text)
        | mlua::Error::MemoryError(text) => text.clone(),
        mlua::Error::CallbackError { cause, .. } => text_of(cause),
        mlua::Error::BadArgument { pos, cause, .. } => format!("bad argument #{pos} ({})", text_of(cause)),
        mlua::Error::FromLuaConversionError { from, to, .. } => {
            let expected = if to.to_lowercase().contains("string") { "string" } else { "number" };
            format!("{expected} expected, got {}", if *from == "nil" { "no value" } else { from })
        }
        other => other.to_string(),
    }
}
