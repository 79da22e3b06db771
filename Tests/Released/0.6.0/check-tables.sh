#!/bin/bash
# Builds the program in tables/ against the libraries of a checkout, and runs it on the files that release 0.6.0 stored:
#     check-tables.sh CHECKOUT [BUILD_DIR]
# A BUILD_DIR that is kept makes the next build short. ../consumer/run.sh can use the same one, but not concurrently.
set -euo pipefail
[ $# -ge 1 ] && [ -d "$1" ] || { sed -n '2,4s/^# //p' "$0"; exit 2; }
here=$(cd "$(dirname "$0")" && pwd)
. "$here/../consumer/common.sh"
NEEDLETAIL=$(cd "$1" && pwd)
export NEEDLETAIL
prepare_package "${2:-$work}"
cp -r --no-preserve=mode --preserve=timestamps "$here/tables/Package.swift" "$here/tables/Sources" "$package"
build_package

tar --zstd -xf "$here/data/stored.tar.zst" -C "$work" tables.db duplicates
# The program exits with 0 even if it finds wrong rows.
printed=$("$programs/tables" check "$work/tables.db" "$work/duplicates/data.ntdb")
if [ "$printed" != ok ]; then
  printf 'FAILED typed tables: %s\n0 passed, 1 failed\n' "$printed"
  exit 1
fi
echo "1 passed, 0 failed"
