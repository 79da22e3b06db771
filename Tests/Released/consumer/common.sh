# Shared by run.sh, the releases' scripts and the scripts of Tests/Embedding. Sets `work`, a directory that is removed at exit.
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
  # A cached build plan could be that of the other package, or of another value of NEEDLETAIL.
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

# Builds the program tables/ of the release directory $1 against the checkout $2, in the build directory $3. Runs it on the stored
# files that the remaining arguments name.
check_tables() {
  local printed
  NEEDLETAIL=$(cd "$2" && pwd)
  export NEEDLETAIL
  prepare_package "$3"
  cp -r --no-preserve=mode --preserve=timestamps "$1/tables/Package.swift" "$1/tables/Sources" "$package"
  # The programs of all releases have the same paths, and a checkout can give them the same timestamp.
  touch "$package/Sources/tables/main.swift"
  build_package

  mkdir "$work/stored"
  tar --zstd -xf "$1/data/stored.tar.zst" -C "$work/stored"
  # The program exits with 0 even if it finds wrong rows.
  printed=$(cd "$work/stored" && "$programs/tables" check "${@:4}")
  if [ "$printed" != ok ]; then
    printf 'FAILED typed tables: %s\n0 passed, 1 failed\n' "$printed"
    exit 1
  fi
  echo "1 passed, 0 failed"
}
