#!/usr/bin/env bash
# Runs the lab with the optimised program, one test at a time, and fails if a measured time exceeds its limit. Needs
# root and an idle machine.
#   benches/lab.sh [FILTER]     by default `lab::`
set -euo pipefail
cd "$(dirname "$0")/.."

program=${ROUNDTABLE_BIN:-$(.ci/dist)}
ROUNDTABLE_LAB_BIN=$program ROUNDTABLE_LAB_STRICT=1 cargo test --locked --test it -- --include-ignored --nocapture "${1:-lab::}"
