//! The library `bit`: operations on the 32 bits of a number.

use mlua::{Lua, Table, Variadic};

use super::define;

/// 2^32.
const RANGE: f64 = 4_294_967_296.0;

/// The lowest 32 bits of a number.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the remainder has 32 bits")]
fn bits(number: f64) -> u32 {
    number.round_ties_even().rem_euclid(RANGE) as u32
}

/// The same bits as a signed number.
fn signed(bits: u32) -> i32 {
    bits.cast_signed()
}

pub(super) fn library(lua: &Lua) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    let one = |name, operation: fn(u32) -> u32| {
        define(lua, &table, name, move |_, number: f64| Ok(signed(operation(bits(number)))))
    };
    one("tobit", |bits| bits)?;
    one("bnot", |bits| !bits)?;
    one("bswap", u32::swap_bytes)?;
    let all = |name, operation: fn(u32, u32) -> u32| {
        let fold = move |_: &Lua, numbers: Variadic<f64>| {
            let result = numbers.iter().copied().map(bits).reduce(operation);
            result
                .map(signed)
                .ok_or_else(|| format!("bad argument #1 to '{name}' (number expected, got no value)"))
        };
        define(lua, &table, name, fold)
    };
    all("band", |one, other| one & other)?;
    all("bor", |one, other| one | other)?;
    all("bxor", |one, other| one ^ other)?;
    let shift = |name, operation: fn(u32, u32) -> u32| {
        let by = move |_: &Lua, (number, by): (f64, f64)| Ok(signed(operation(bits(number), bits(by) & 31)));
        define(lua, &table, name, by)
    };
    shift("lshift", |bits, by| bits << by)?;
    shift("rshift", |bits, by| bits >> by)?;
    shift("arshift", |bits, by| (signed(bits) >> by).cast_unsigned())?;
    shift("rol", u32::rotate_left)?;
    shift("ror", u32::rotate_right)?;
    define(lua, &table, "tohex", |_, (number, digits)| Ok(to_hex(number, digits)))?;
    Ok(table)
}

/// Hexadecimal digits: the last ones of eight; a negative number of them makes capital letters.
fn to_hex(number: f64, digits: Option<f64>) -> String {
    let digits = digits.map_or(8, |digits| signed(bits(digits)));
    let count = digits.unsigned_abs().min(8) as usize;
    let text = format!("{:08x}", bits(number));
    let text = &text[8 - count..];
    if digits < 0 { text.to_uppercase() } else { text.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_beyond_32_bits_wrap() {
        for (number, expected) in
            [(0.0, 0), (-1.0, u32::MAX), (4_294_967_297.0, 1), (-4_294_967_297.0, u32::MAX), (2.5, 2)]
        {
            assert_eq!(bits(number), expected, "{number}");
        }
    }
}
