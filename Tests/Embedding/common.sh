# What run.sh and package.sh share. Sets `here`, `checkout`, `work` (a folder that goes with the script) and `pages`.
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
checkout=$(cd "$here/../.." && pwd)
work=$(mktemp -d)
server=
trap '[ -z "$server" ] || kill "$server" 2>/dev/null || true; wait; rm -rf "$work"' EXIT
pages=(embedding-page client-page)

# The programs, away from the checkout as users have them; -L because some files are links.
lay_out() {
  cp -rL "$here/Package.swift" "$here/Sources" "$work"
  write_page embedding-page docs/develop/embedding.md
  write_page client-page docs/develop/client.md
}

write_page() {
  "$here/program-of-page" "$checkout/$2" | sed "s|127.0.0.1:2379|unix:$work/socket|" > "$work/Sources/$1/main.swift"
}

# Runs the pages' programs, which lie in the folder $1, beside the server $2.
run_pages() {
  "$2" --data-dir "$work/data" --listen-client-urls "unix://$work/socket" 2> "$work/log" &
  server=$!
  for _ in $(seq 100); do [ ! -S "$work/socket" ] || break; sleep 0.1; done
  mkdir "$work/pages"
  for program in "${pages[@]}"; do
    echo "$program:"
    (cd "$work/pages" && "$1/$program") || { tail -5 "$work/log"; exit 1; }
  done
}
