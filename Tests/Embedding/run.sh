#!/bin/bash
# Builds these programs against the libraries of this checkout, and runs them with the server binary SERVER:
#     run.sh SERVER [BUILD_DIR [NAME]]
# A BUILD_DIR that is kept makes the next build short. The scripts of Tests/Released can use the same one, but not concurrently.
# With a NAME, only the checks whose name contains it run, and no page's code.
set -euo pipefail
[ $# -ge 1 ] && [ -f "$1" ] && [ -x "$1" ] || { sed -n '2,5s/^# //p' "$0"; exit 2; }
. "$(dirname "$0")/common.sh"
export NEEDLETAIL=$checkout
prepare_package "${2:-$work}"
lay_out "$package"
build_package

mkdir "$work/files"
"$programs/embedding" "$work/files" "${3:-}"
[ -n "${3:-}" ] || run_lifetimes "$programs"
[ -n "${3:-}" ] || "$programs/own-keys" "$work/files/own-keys"
[ -n "${3:-}" ] || run_pages "$programs" "$1"
