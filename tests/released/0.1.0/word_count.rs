//! Counts words on three nodes in this process, with its own functions.
//!
//! ```sh
//! cargo run --example word_count                # in a text that it generates
//! cargo run --example word_count -- README.md   # in a file
//! ```
//!
//! The same without code, in any swarm: `roundtable job run word-count --input README.md`.
//!
//! Each node maps its blocks and combines the counts; then it reduces a part of the words, which it fetches from the
//! others.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;

use roundtable::compute::{Program, sum};
use roundtable::dataset::Format;
use roundtable::node::{Node, NodeBuilder};

/// The program; each node registers it under a name and a version.
fn words() -> Program {
    Program::new("words", 1)
        // Maps a record, here a line, to keys and values.
        .map(|line, out| {
            for word in line.split(|byte| !byte.is_ascii_alphanumeric()).filter(|word| !word.is_empty()) {
                out.pair(&word.to_ascii_lowercase(), &1u64.to_le_bytes());
            }
        })
        // Combines some values of a key into one, before they go to another node.
        .combine(|_word, counts, count| count.extend_from_slice(&sum(counts).to_le_bytes()))
        // Reduces a key and its remaining values to records.
        .reduce(|word, counts, out| {
            out.record(format!("{} {}", String::from_utf8_lossy(word), sum(counts)).as_bytes());
        })
}

/// A node on this machine only, on any free port, separate from every other swarm of this user.
fn builder() -> NodeBuilder {
    Node::builder().swarm("word-count-example").port(0).without_runtime_directory().program(words())
}

fn generated() -> Vec<u8> {
    let verses = (1..=20_000).rev().map(|count| format!("{count} peers around the table, {count} peers;\n"));
    verses.flat_map(String::into_bytes).collect()
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let first = builder().start().await?;
    first.ready().await;
    let mut others = Vec::new();
    for _ in 0..2 {
        let node = builder().join([first.ticket()]).start().await?;
        node.ready().await;
        others.push(node);
    }
    let client = first.client();

    // The input is a dataset, split into blocks; three nodes keep each block.
    let text = match std::env::args().nth(1) {
        Some(path) => tokio::fs::read(path).await?,
        None => generated(),
    };
    let mut writer = client.dataset("text").create(Format::Lines).await?;
    writer.write(&text).await?;
    writer.finish().await?;

    // The output is a dataset as well; it appears only after it was verified.
    let summary = client.job("words").input("text").output("counts").run(|_| {}).await?;
    let (tasks, ranges) = summary.tasks;
    println!("{} lines, {} different words", summary.input_records, summary.records);
    println!("{tasks} tasks, {} where their blocks are; {ranges} ranges", summary.local);
    println!("{} pairs, {} of them left to be reduced", summary.pairs, summary.combined_pairs);

    // A small result need not become a dataset. Every node has the program `top`.
    let top = client.job("top").argument("3").argument("2").input("counts");
    let (most, _) = top.collect(|_| {}).await?;
    for record in most {
        println!("  {}", String::from_utf8_lossy(&record));
    }
    Ok(())
}
