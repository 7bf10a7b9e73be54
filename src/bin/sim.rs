//! `sim`: runs simulator seeds and reports what they violate.
//!
//! ```text
//! cargo run --profile sim --features sim --bin sim -- --seeds 1000
//! cargo run --profile sim --features sim --bin sim -- --seed 17 --trace
//! cargo run --profile sim --features sim --bin sim -- --with growth,five-replicas --without rest
//! cargo run --profile sim --features mutations --bin sim -- --mutations
//! ```

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::error::ErrorKind;
use clap::{CommandFactory as _, Parser};
use roundtable_sim::{Coverage, Feature, Options, Report, Scenario};
use tracing_subscriber::filter::LevelFilter;

/// Simulates whole nodes under faults and checks them after every step. Exit code 1 if anything is violated.
#[derive(Debug, Parser)]
#[command(version)]
struct Args {
    /// Number of seeds to run
    #[arg(long, default_value_t = 100)]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 0)]
    first: u64,
    /// Run only this seed
    #[arg(long, conflicts_with_all = ["seeds", "first"])]
    seed: Option<u64>,
    /// Force these features on in every run
    #[arg(long, value_name = "FEATURE", value_delimiter = ',', value_parser = feature_parser())]
    with: Vec<Feature>,
    /// Force these features off in every run
    #[arg(long, value_name = "FEATURE", value_delimiter = ',', value_parser = feature_parser())]
    without: Vec<Feature>,
    /// The same as `--with growth`
    #[arg(long, conflicts_with = "seed")]
    growing: bool,
    /// Print every step (of a single seed)
    #[arg(long, requires = "seed")]
    trace: bool,
    /// Least number of client operations in each run
    #[arg(long, default_value_t = 2_000)]
    operations: u64,
    /// Number of threads; each runs its own seeds
    #[arg(long)]
    threads: Option<usize>,
    /// Plant each known fault and print the first seed that finds it. Exit code 1 if no seed finds one of them
    #[cfg(feature = "mutations")]
    #[arg(long)]
    mutations: bool,
    /// Where to write pictures of violated histories
    #[arg(long, default_value = "target/sim")]
    pictures: PathBuf,
}

fn feature_parser() -> impl TypedValueParser<Value = Feature> {
    PossibleValuesParser::new(Feature::ALL.map(Feature::name)).try_map(|name| name.parse::<Feature>())
}

impl Args {
    /// Why no run can have the forced features; `None` if a run can.
    fn contradiction(&self) -> Option<String> {
        self.with.iter().find_map(|a| {
            if self.without.contains(a) {
                return Some(format!("{a} is forced both on and off"));
            }
            self.with.iter().find_map(|b| Some(format!("no run has {a} and {b}: {}", a.conflict_with(*b)?)))
        })
    }

    fn force(&self, scenario: Scenario) -> Scenario {
        scenario.with(&self.with).without(&self.without)
    }
}

fn main() -> ExitCode {
    let mut args = Args::parse();
    args.with.extend(args.growing.then_some(Feature::Growth));
    if let Some(contradiction) = args.contradiction() {
        Args::command().error(ErrorKind::ArgumentConflict, contradiction).exit();
    }
    // `ROUNDTABLE_LOG=debug` adds the nodes' logs to the trace of a single seed.
    roundtable_cli::log(LevelFilter::OFF);
    #[cfg(feature = "mutations")]
    if args.mutations {
        return find_mutations(&args);
    }
    let seeds = match args.seed {
        Some(seed) => seed..seed.saturating_add(1),
        None => args.first..args.first.saturating_add(args.seeds),
    };
    let options =
        Options { operations: args.operations, full_digest: args.seed.is_some(), trace: args.trace };
    let available = std::thread::available_parallelism().map_or(1, usize::from);
    let threads = args.threads.unwrap_or(available).max(1);
    let progress = indicatif::ProgressBar::new(seeds.end - seeds.start);
    let next = AtomicU64::new(seeds.start);
    let sum = Mutex::new(Sum::default());
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end {
                        return;
                    }
                    let scenario = args.force(Scenario::of(seed));
                    let report = scenario.simulate(&options);
                    progress.suspend(|| show(&scenario, &report, &options, &args));
                    progress.inc(1);
                    if let Ok(mut sum) = sum.lock() {
                        sum.add(report);
                    }
                }
            });
        }
    });
    progress.finish_and_clear();
    let Ok(sum) = sum.into_inner() else { return ExitCode::FAILURE };
    say(&sum.to_string());
    if sum.failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Plants each fault and looks for a seed that finds it.
#[cfg(feature = "mutations")]
fn find_mutations(args: &Args) -> ExitCode {
    use roundtable_core::mutation::{Mutation, plant};
    let (seeds, options) =
        (args.seeds.min(20), Options { operations: args.operations, ..Options::default() });
    // A panic counts as a find, and needs no backtrace.
    std::panic::set_hook(Box::new(|_| {}));
    let mut all_found = true;
    for mutation in Mutation::ALL {
        let found: Vec<(u64, String)> = (0..seeds)
            .filter_map(|seed| {
                plant(Some(mutation));
                let report = args.force(Scenario::for_finding(mutation, seed)).simulate(&options);
                plant(None);
                Some((seed, report.failure?.property))
            })
            .collect();
        let first = found.first().map(|(seed, by)| format!("first by seed {seed}: {by}"));
        say(&format!(
            "{mutation:?}: {} of {seeds} seeds find it; {}",
            found.len(),
            first.as_deref().unwrap_or("none")
        ));
        all_found &= !found.is_empty();
    }
    if all_found { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Prints a line, and ignores a closed pipe.
fn say(line: &str) {
    drop(writeln!(std::io::stdout(), "{line}"));
}

fn show(scenario: &Scenario, report: &Report, options: &Options, args: &Args) {
    for line in &report.trace {
        say(line);
    }
    let features = scenario.features().map(Feature::name).collect::<Vec<_>>().join(", ");
    if args.seed.is_some() {
        say(&format!(
            "seed {}: digest {:016x}, {:?} simulated, features: {features}",
            report.seed, report.digest, report.simulated
        ));
    }
    let Some(failure) = &report.failure else { return };
    say(&format!("seed {} violates: {}\n{}", report.seed, failure.property, failure.what.trim_end()));
    if let Some(picture) = &failure.picture {
        let path = args.pictures.join(format!("seed-{}.svg", report.seed));
        let written = std::fs::create_dir_all(&args.pictures).and_then(|()| std::fs::write(&path, picture));
        match written {
            Ok(()) => say(&format!("picture: {}", path.display())),
            Err(error) => say(&format!("no picture, {}: {error}", path.display())),
        }
    }
    say(&format!("features: {features}\nreplay: {}", scenario.replay_command(options)));
}

/// The totals of all runs.
#[derive(Debug, Default)]
struct Sum {
    runs: u64,
    operations: u64,
    fewest_operations: Option<u64>,
    unknown: u64,
    refused: u64,
    sections: u64,
    simulated: Duration,
    recovery: Vec<Duration>,
    convergence: Vec<Duration>,
    counts: BTreeMap<&'static str, u64>,
    coverage: Coverage,
    failed: Vec<u64>,
}

impl Sum {
    fn add(&mut self, report: Report) {
        self.runs += 1;
        self.coverage.add(&report);
        self.operations += report.operations;
        let fewest = self.fewest_operations.unwrap_or(u64::MAX).min(report.operations);
        self.fewest_operations = Some(fewest);
        self.unknown += report.unknown;
        self.refused += report.refused;
        self.sections += report.sections;
        self.simulated += report.simulated;
        self.recovery.extend(report.recovery);
        self.convergence.extend(report.convergence);
        for (what, count) in report.counts {
            *self.counts.entry(what).or_default() += count;
        }
        if report.failure.is_some() {
            self.failed.push(report.seed);
        }
    }
}

impl std::fmt::Display for Sum {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        writeln!(
            f,
            "{} seeds, {:.1} h simulated: {} operations answered (at least {} in each), {} unknown, {} refused, {} \
             sections under locks",
            self.runs,
            self.simulated.as_secs_f64() / 3600.0,
            self.operations,
            self.fewest_operations.unwrap_or(0),
            self.unknown,
            self.refused,
            self.sections,
        )?;
        let counts: Vec<_> = self.counts.iter().map(|(what, count)| format!("{count} {what}")).collect();
        writeln!(f, "{}", counts.join(", "))?;
        writeln!(f, "from the heal until every partition serves: {}", Percentiles(&self.recovery))?;
        writeln!(f, "from the heal until all is in place: {}", Percentiles(&self.convergence))?;
        if self.runs > 1 {
            writeln!(f, "{}", self.coverage)?;
        }
        match self.failed.len() {
            0 => write!(f, "nothing violated"),
            count => write!(f, "{count} seeds violate something: {:?}", self.failed),
        }
    }
}

struct Percentiles<'a>(&'a [Duration]);

impl std::fmt::Display for Percentiles<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut sorted = self.0.to_vec();
        sorted.sort_unstable();
        let Some(last) = sorted.len().checked_sub(1) else { return write!(f, "-") };
        let at = |percent: usize| sorted[last * percent / 100];
        write!(f, "p50 {:.1?}, p90 {:.1?}, p99 {:.1?}, most {:.1?}", at(50), at(90), at(99), at(100))
    }
}
