#!/bin/bash
# Builds each release's program in tables/ against the libraries of this checkout, and runs it on the files that the release stored:
#     check-tables.sh [BUILD_DIR]
# A BUILD_DIR that is kept makes the next build short. Tests/Embedding/run.sh can use the same one, but not concurrently.
set -euo pipefail
. "$(dirname "$0")/../Embedding/common.sh"
export NEEDLETAIL=$checkout
build=${1:-$work} passed=0 failed=0

# Runs the program of the release $1 on the stored files that the remaining arguments name.
check_tables() {
  local release=$checkout/Tests/Released/$1 printed
  prepare_package "$build"
  cp -r --no-preserve=mode --preserve=timestamps "$release/tables/Package.swift" "$release/tables/Sources" "$package"
  # The programs of all releases have the same paths, and a checkout can give them the same timestamp.
  touch "$package/Sources/tables/main.swift"
  build_package

  mkdir "$work/$1"
  tar --zstd -xf "$release/data/stored.tar.zst" -C "$work/$1"
  # The program exits with 0 even if it finds wrong rows.
  if printed=$(cd "$work/$1" && "$programs/tables" check "${@:2}") && [ "$printed" = ok ]; then
    passed=$((passed + 1))
  else
    failed=$((failed + 1))
    echo "FAILED the typed tables of $1: $printed"
  fi
}

check_tables 0.6.0 tables.db duplicates/data.ntdb
check_tables 0.7.0 tables.db
echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ]
