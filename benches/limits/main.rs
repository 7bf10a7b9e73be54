//! Takes the counts of `limits.md` at a tenth and in full, and prints how the costs grow. Fails if one doesn't work.
//!
//! ```sh
//! cargo bench --bench limits             # all of them
//! cargo bench --bench limits -- lock     # those whose names have this word
//! ```
//!
//! Each run is a process of its own, with three nodes on disk, their clients, and a bystander that puts and gets a key.
//! CPU and memory are that process's. Bytes are those of the loopback interface, so keep it quiet, or make a network
//! namespace. It needs Linux and two idle cores: 4,096 members of pools keep both busy.

#![expect(clippy::print_stdout, reason = "it writes its result to standard output")]

mod measure;
mod swarm;
mod workloads;

use std::process::{Command, ExitCode, Stdio};

use measure::Cost;
use workloads::{ALL, Workload};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

fn main() -> Result<ExitCode> {
    let arguments: Vec<String> = std::env::args().skip(1).filter(|argument| argument != "--bench").collect();
    if let [run, number, count] = &arguments[..]
        && run == "--run"
    {
        let workload = ALL.get(number.parse::<usize>()?).ok_or("there is no such workload")?;
        let runtime = tokio::runtime::Runtime::new()?;
        println!("{}", serde_json::to_string(&runtime.block_on(measure::run(workload, count.parse()?))?)?);
        // Thousands of clients would take long to end in order.
        std::process::exit(0);
    }
    println!(
        "| limit | count | CPU | bytes sent | memory | longest wait of a bystander |\n|---|---|---|---|---|---|"
    );
    let mut code = ExitCode::SUCCESS;
    for (number, Workload { name, limit, .. }) in ALL.iter().enumerate() {
        if arguments.is_empty() || arguments.iter().any(|word| name.contains(word)) {
            match [limit.div_ceil(10), *limit].map(|count| in_a_process(number, count)) {
                [Ok(tenth), Ok(full)] => println!("| {name} | {limit} | {} |", full.beside(&tenth)),
                [Err(error), _] | [_, Err(error)] => {
                    println!("| {name} | {limit} | FAILED: {error} | | | |");
                    code = ExitCode::FAILURE;
                }
            }
        }
    }
    Ok(code)
}

fn in_a_process(number: usize, count: usize) -> Result<Cost> {
    let directory = tempfile::tempdir()?;
    let mut run = Command::new(std::env::current_exe()?);
    run.args(["--run", &number.to_string(), &count.to_string()]).env("TMPDIR", directory.path());
    let output = run.stdin(Stdio::null()).output()?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        return Err(
            format!("at {count}, {}: {}", output.status, said.lines().last().unwrap_or_default()).into()
        );
    }
    Ok(serde_json::from_slice(&output.stdout)?)
}
