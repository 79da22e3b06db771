#!/bin/bash
# Needletail as a package that is fetched by URL and branch, as the manual says: what is committed here, cloned and built optimised.
#     package.sh BIN_DIR
# Each program must build without a warning, fetch no other package, and need only the system libraries of the products that it uses.
# BIN_DIR has the server that they run beside.
set -euo pipefail
[ $# -eq 1 ] || { sed -n '2,5s/^# //p' "$0"; exit 2; }
server_program=$(cd "$1" && pwd)/needletail
. "$(dirname "$0")/common.sh"
lay_out "$work"
git init -q --bare "$work/needletail.git"
git -C "$checkout" push -q --no-verify "$work/needletail.git" HEAD:refs/heads/main
export NEEDLETAIL=file://$work/needletail.git

# A machine without the system libraries' development files: whoever asks for one gets a warning.
mkdir "$work/bin"
printf '#!/bin/sh\necho /nowhere\n' > "$work/bin/pkg-config"
chmod +x "$work/bin/pkg-config"
export PATH=$work/bin:$PATH

swift=(swift build --package-path "$work" --scratch-path "$work/build" -c release)
for program in "${pages[@]}"; do "${swift[@]}" --product "$program" 2>&1 | tee -a "$work/build.log"; done
failed=0
fail() { echo "package.sh: $1"; failed=$((failed + 1)); }
! grep -i 'warning:' "$work/build.log" || fail "a build warns"
fetched=$(ls "$work/build/checkouts")
[ "$fetched" = needletail ] || fail "fetched: $(echo $fetched)"
programs=$("${swift[@]}" --show-bin-path)
for program in "${pages[@]}"; do
  # Snapshots are compressed. They need OpenSSL for their digests, and the client needs it for TLS.
  foreign='uring|nghttp2|libz\.|yaml'
  [ "$program" = embedding-page ] || foreign="$foreign|zstd"
  # The other programs import Foundation for their checks.
  [ "$program" != readme ] || foreign="$foreign|libcrypto|libFoundation\.so|Internationalization"
  ! readelf -d "$programs/$program" | grep -E "NEEDED.*($foreign)" || fail "$program needs these libraries"
done
run_pages "$programs" "$server_program"
echo "$((2 + ${#pages[@]} - failed)) passed, $failed failed"
[ "$failed" -eq 0 ]
