//! Thin shell around the command line.

use std::process::ExitCode;

#[cfg(all(feature = "jemalloc", not(windows)))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Makes jemalloc return freed blocks of 2 MiB or more at once. If it kept them for 10 s, as it does with others, a
/// sort would exceed `--job-memory`. It is not in `.cargo/config.toml`, which `cargo install --git` does not read.
#[cfg(all(feature = "jemalloc", not(windows)))]
#[expect(
    unsafe_code,
    reason = "jemalloc declares this symbol weak, for programs to define as a pointer to a C string"
)]
#[unsafe(export_name = "_rjem_malloc_conf")]
#[used]
static ALLOCATOR_OPTIONS: &[u8; 27] = b"oversize_threshold:2097152\0";

fn main() -> ExitCode {
    roundtable_cli::run(std::env::args_os())
}
