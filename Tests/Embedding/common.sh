# What run.sh and package.sh share. Sets `here`, `checkout`, `work` (a folder that goes with the script) and `pages`.
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
checkout=$(cd "$here/../.." && pwd)
. "$checkout/Tests/Released/consumer/common.sh"
pages=(embedding-page client-page)

# Copies the package to the directory $1; -L because some files are links. Preserved timestamps avoid a recompilation.
lay_out() {
  cp -rL --preserve=timestamps "$here/Package.swift" "$here/Sources" "$1"
  page_program docs/develop/embedding.md > "$1/Sources/embedding-page/main.swift"
  page_program docs/develop/client.md > "$1/Sources/client-page/main.swift"
}

page_program() {
  "$here/program-of-page" "$checkout/$1" | sed "s|127.0.0.1:2379|unix:$work/socket|"
}

# Runs the pages' programs, which lie in the folder $1, beside the server $2.
run_pages() {
  start_server "$2"
  mkdir "$work/pages"
  for program in "${pages[@]}"; do
    echo "$program:"
    (cd "$work/pages" && "$1/$program") || { tail -5 "$work/log"; exit 1; }
  done
}
