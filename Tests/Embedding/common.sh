# What run.sh and package.sh share. Sets `here`, `checkout`, `work` (a folder that goes with the script) and `pages`.
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
checkout=$(cd "$here/../.." && pwd)
. "$checkout/Tests/Released/consumer/common.sh"
pages=(embedding-page tables-page sharing-page client-page readme)

# Copies the package to the directory $1; -L because some files are links. Preserved timestamps avoid a recompilation.
lay_out() {
  cp -rL --preserve=timestamps "$here/Package.swift" "$here/Sources" "$1"
  page_program docs/develop/embedding.md > "$1/Sources/embedding-page/main.swift"
  page_program docs/develop/tables.md > "$1/Sources/tables-page/main.swift"
  page_program docs/develop/sharing.md > "$1/Sources/sharing-page/main.swift"
  page_program docs/develop/client.md > "$1/Sources/client-page/main.swift"
  mkdir -p "$1/Sources/readme"
  sed -n '/^```swift$/,/^```$/{/^```/!p}' "$checkout/README.md" > "$1/Sources/readme/main.swift"
}

page_program() {
  "$here/program-of-page" "$checkout/$1" | sed "s|127.0.0.1:2379|unix:$work/socket|"
}

# Runs the pages' programs, which lie in the folder $1, beside the server $2.
run_pages() {
  start_server "$2"
  for program in "${pages[@]}"; do
    echo "$program:"
    mkdir -p "$work/pages/$program"
    (cd "$work/pages/$program" && "$1/$program" | tee output) || { tail -5 "$work/log"; exit 1; }
  done
  grep -qx red "$work/pages/readme/output" || { echo "the README's example did not print its value"; exit 1; }
}

# Runs each scenario of the program `lifetimes`, which lies in the folder $1, with a short key and with one that exceeds a page.
run_lifetimes() {
  local scenario length folder passed=0
  for scenario in $("$1/lifetimes"); do
    for length in 9 20000; do
      folder=$(mktemp -d -p "$work")
      # Without the sanitizer, these make glibc overwrite all freed memory.
      (cd "$folder" && GLIBC_TUNABLES=glibc.malloc.tcache_count=0:glibc.malloc.perturb=165 "$1/lifetimes" "$scenario" "$length") ||
        { echo "lifetimes: $scenario failed with a key of $length bytes"; exit 1; }
      passed=$((passed + 1))
    done
  done
  echo "lifetimes: $passed passed"
  [ "$passed" -gt 0 ]
}
