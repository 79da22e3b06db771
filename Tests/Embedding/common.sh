# Shared by the scripts here and in Tests/Released. Sets `here`, `checkout`, `pages`, and `work`, a directory that is removed at exit.
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
checkout=$(cd "$here/../.." && pwd)
pages=(embedding-page tables-page sharing-page client-page readme)
work=$(mktemp -d)
server=
trap '[ -z "$server" ] || kill "$server" 2>/dev/null || true; wait; rm -rf "$work"' EXIT

# Sets `package` to a directory without sources in the build directory $1. Its path is the same for every package and run, so the
# compiler's command lines for the libraries do not change and their objects are reused. One script at a time can use it.
prepare_package() {
  mkdir -p "$1/package"
  package=$(cd "$1/package" && pwd)
  rm -rf "$package/Package.swift" "$package/Package.resolved" "$package/Sources"
}

# Builds all products of `package` unoptimised, and sets `programs` to their directory.
build_package() {
  # A cached build plan could be that of another package, or of another value of NEEDLETAIL.
  "${SWIFT:-swift}" build --package-path "$package" --disable-build-manifest-caching --disable-index-store -debug-info-format none
  programs=$package/.build/debug
}

# Starts the binary $1 on $work/socket, and waits until it is healthy.
start_server() {
  "$1" --data-dir "$work/data" --listen-client-urls "unix://$work/socket" 2> "$work/log" &
  server=$!
  local deadline=$((SECONDS + 120))
  until curl -sf --noproxy '*' --max-time 120 --unix-socket "$work/socket" -o /dev/null http://localhost/health; do
    if ! kill -0 "$server" 2>/dev/null || [ "$SECONDS" -ge "$deadline" ]; then
      echo "$1 did not become healthy:" >&2
      tail -5 "$work/log" >&2
      exit 1
    fi
    sleep 0.1
  done
}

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
