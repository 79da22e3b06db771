#!/bin/bash
# Checks that the examples, flags and metrics in the manual of release 0.7.0 work with this checkout:
#     [PYTHON=...] check-manual.sh BIN_DIR LIB_DIR [BUILD_DIR]
# PYTHON must be able to import the new wheel. A BUILD_DIR that is kept makes the next Swift build short. Tests/Embedding/run.sh can
# use the same one, but not concurrently.
set -euo pipefail
[ $# -ge 2 ] && [ -d "$1" ] && [ -d "$2" ] || { sed -n '2,5s/^# //p' "$0"; exit 2; }
commit=bee9342abb1f82c176b1e4e4350be95ee5711622
bin=$(realpath "$1") lib=$(realpath "$2") python=${PYTHON:-python3}
NEEDLETAIL=$(cd "$(dirname "$0")/../../.." && pwd)
export NEEDLETAIL
if ! git -C "$NEEDLETAIL" cat-file -e "$commit^{commit}" 2>/dev/null; then
  echo "$0: commit $commit (release 0.7.0) is not in this clone. If the clone is shallow, run: git fetch --unshallow" >&2
  exit 1
fi
. "$NEEDLETAIL/Tests/Embedding/common.sh"
deleted=$NEEDLETAIL/Tests/Released/0.7.0/deleted.txt

# The release's own scripts make programs of its pages. They must not bring their own compiler flags, which would rebuild the libraries.
old=$work/0.7.0
mkdir "$old" "$work/python"
git -C "$NEEDLETAIL" archive "$commit" README.md docs include Tests/Embedding Tests/Released/consumer/Sources | tar -x -C "$old"
touch "$old/Tests/Released/consumer/common.sh"
. "$old/Tests/Embedding/common.sh"

passed=0 failed=0
# Runs the command in $2 and the following arguments. $1 names the check.
check() {
  if "${@:2}" >"$work/output" 2>&1; then
    passed=$((passed + 1))
  else
    failed=$((failed + 1))
    echo "FAILED $1"
    tail -30 "$work/output"
  fi
}

# Writes the code blocks of the language $1 on the page $2 to files, whose paths are the printf format $3 with the block's number.
extract() {
  awk -v fence="\`\`\`$1" -v format="$3" '
    $0 == fence { file = sprintf(format, ++count); next }
    /^```/ { file = "" }
    file { print > file }' "$old/$2"
}

# The examples share a directory, because later ones use the databases of earlier ones.
python_example() {
  local run=()
  if grep -q '^import lmdb' "$1"; then run=(-m needletail run); fi
  (cd "$work/python" && "$python" "${run[@]}" "$1")
}

c_example() (
  cd "$work" && cat example*.c >program.c && cc -I "$old/include" program.c -L "$lib" -l:libneedletail.so.0 -o program &&
    [ "$(LD_LIBRARY_PATH=$lib ./program)" = "greeting: hello" ]
)

# Whether the name $1 is in the file $2.
has_name() { grep -qE -e "(^|[^a-z0-9_-])$1(\$|[^a-z0-9_-])" "$2"; }
is_offered() { has_name "$@" || grep -qx -e "$1" "$deleted"; }

# Prints the help of the commands in `needletail $1`.
group_help() {
  local name
  for name in $("$bin/needletail" "$1" --help | awk '/^  needletail / { print $3 }'); do "$bin/needletail" "$1" "$name" --help; done
}

swift_page() (mkdir "$work/$1" && cd "$work/$1" && "$programs/$1")

extract python docs/develop/python.md "$work/python/example%02d.py"
for example in "$work"/python/example*.py; do check "python.md, ${example##*/}" python_example "$example"; done

extract c docs/develop/c.md "$work/example%02d.c"
check c.md c_example

"$bin/needletail" --help >"$work/help" 2>&1
for flag in $(sed -n 's/^- `\(--[a-z0-9-]*\)`.*/\1/p' "$old/docs/reference/server-flags.md"); do
  check "the flag $flag is gone" is_offered "$flag" "$work/help"
done
# The other pages name flags of several programs, and one example runs grep.
{ group_help db; group_help wal; "$bin/needletailctl" completion bash; "$bin/needletail-bench" --generate-completion-script bash; } >>"$work/help"
for page in reference/{db-commands,needletailctl,matrix}.md measure/benchmarks.md; do
  for flag in $(grep -v 'grep --' "$old/docs/$page" | grep -oP '(?<![\w#-])--[a-z][a-z0-9-]*' | sort -u); do
    check "the flag $flag of $page is gone" is_offered "$flag" "$work/help"
  done
done
# A single server has only some of the metrics. MetricsTests compares the current page with the code.
for metric in $(sed -n 's/^| `\([a-z0-9_]*\)` | .*/\1/p' "$old/docs/reference/metrics.md"); do
  check "the metric $metric is gone" is_offered "$metric" "$NEEDLETAIL/docs/reference/metrics.md"
done
sed '/^## 0\.7\.0/,$d' "$NEEDLETAIL/CHANGELOG.md" >"$work/changes"
for name in $(grep -E '^(--|needletail_)' "$deleted"); do check "the changelog lacks $name" has_name "$name" "$work/changes"; done

prepare_package "${3:-$work}"
lay_out "$package"
# The package's other programs are tests, and not part of the manual.
sed -i -E '/program\("(embedding|lifetimes|own-keys)"/d' "$package/Package.swift"
build_package
start_server "$bin/needletail"
for page in "${pages[@]}"; do check "$page" swift_page "$page"; done

echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ]
