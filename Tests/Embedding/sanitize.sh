#!/bin/bash
# Runs the program `lifetimes` under the address sanitizer, unoptimised and optimised. The libraries are built in the same way.
#     sanitize.sh [BUILD_DIR]
set -euo pipefail
. "$(dirname "$0")/common.sh"
export NEEDLETAIL=$checkout
prepare_package "${1:-$work}"
lay_out "$package"
for configuration in debug release; do
  swift=(swift build --package-path "$package" --sanitize=address -Xswiftc -use-ld=lld -c "$configuration")
  "${swift[@]}" --product lifetimes
  # Most scenarios end with open snapshots.
  ASAN_OPTIONS=detect_leaks=0 run_lifetimes "$("${swift[@]}" --show-bin-path)"
done
