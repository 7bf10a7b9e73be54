//! Batch computing: datasets, sort, jobs and tables.

mod dataset_commands;
mod datasets;
mod jobs;
mod offered_commands;
mod skewed_keys;
mod small_inputs;
mod sorting;
mod tables;
mod temporary_sort_data;
#[cfg(feature = "wasm")]
mod uploaded_programs;

mod lab {
    mod uploads;
}
