#!/bin/bash
# Builds the program in tables/ against the libraries of a checkout, and runs it on the files that release 0.6.0 stored:
#     check-tables.sh CHECKOUT [BUILD_DIR]
# A BUILD_DIR that is kept makes the next build short. ../consumer/run.sh can use the same one, but not concurrently.
set -euo pipefail
[ $# -ge 1 ] && [ -d "$1" ] || { sed -n '2,4s/^# //p' "$0"; exit 2; }
here=$(cd "$(dirname "$0")" && pwd)
. "$here/../consumer/common.sh"
check_tables "$here" "$1" "${2:-$work}" tables.db duplicates/data.ntdb
