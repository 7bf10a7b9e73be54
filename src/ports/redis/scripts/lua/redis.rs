//! The functions of the library `redis` that can fail, except those that run commands.

use std::rc::Rc;

use mlua::{Lua, MultiValue, Table, Value};

use super::{Control, check_stop, command_error, values};
use crate::redis::reply::Protocol;
use crate::redis::scripts::ScriptHash;

/// Words of a message that a script logs, and letters of each.
const MAX_LOGGED_WORDS: usize = 16;
const MAX_LOGGED_LETTERS: usize = 1000;

fn fail<T>(why: &str) -> mlua::Result<T> {
    Err(command_error(format!("ERR {why}")))
}

pub(super) fn library(lua: &Lua, control: &Rc<Control>) -> mlua::Result<Table> {
    let redis = lua.create_table()?;
    redis.raw_set("sha1hex", lua.create_function(sha1hex)?)?;
    redis.raw_set("set_repl", lua.create_function(set_replication)?)?;
    redis.raw_set("log", lua.create_function(log)?)?;
    let control = Rc::clone(control);
    let set_protocol = move |_: &Lua, version: MultiValue| {
        control.protocol.set(match integers(&version)[..] {
            [Some(2)] => Protocol::Resp2,
            [Some(3)] => Protocol::Resp3,
            [_] => return fail("RESP version must be 2 or 3."),
            _ => return fail("redis.setresp() requires one argument."),
        });
        Ok(())
    };
    redis.raw_set("setresp", lua.create_function(set_protocol)?)?;
    Ok(redis)
}

fn integers(values: &MultiValue) -> Vec<Option<i64>> {
    values.iter().map(Value::as_integer).collect()
}

fn sha1hex(lua: &Lua, arguments: MultiValue) -> mlua::Result<String> {
    check_stop(lua)?;
    let mut arguments = arguments.into_iter();
    let (Some(text), None) = (arguments.next(), arguments.next()) else {
        return fail("wrong number of arguments");
    };
    let text = lua.coerce_string(text)?;
    Ok(text.map_or_else(|| ScriptHash::of(&[]), |text| ScriptHash::of(&text.as_bytes())).to_string())
}

/// Always all effects of a script are replicated, and nothing else.
#[expect(clippy::needless_pass_by_value, reason = "a function for Lua")]
fn set_replication(_: &Lua, flags: MultiValue) -> mlua::Result<()> {
    match integers(&flags)[..] {
        [Some(0..=3)] => Ok(()),
        [_] => fail("Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE."),
        _ => fail("redis.set_repl() requires one argument."),
    }
}

/// A script that runs several times logs its messages as often.
fn log(_: &Lua, (level, words): (Value, MultiValue)) -> mlua::Result<()> {
    if words.is_empty() {
        return fail("redis.log() requires two arguments or more.");
    }
    if !matches!(level, Value::Integer(_) | Value::Number(_)) {
        return fail("First argument must be a number (log level).");
    }
    let word = |value| values::text(value).chars().take(MAX_LOGGED_LETTERS).collect::<String>();
    let text = words.iter().take(MAX_LOGGED_WORDS).map(word).collect::<Vec<_>>().join(" ");
    match level {
        Value::Integer(0 | 1) => tracing::debug!("a script says: {text}"),
        Value::Integer(2) => tracing::info!("a script says: {text}"),
        Value::Integer(3) => tracing::warn!("a script says: {text}"),
        _ => return fail("Invalid debug level."),
    }
    Ok(())
}
