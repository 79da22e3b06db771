#!/usr/bin/env bash
# Runs processor.c on this machine and, from x86-64, on an emulated arm64 and an x86-64 without SSE 4.2 and AVX2.
# Needs the Swift toolchain's clang. On x86-64, also needs Debian's gcc-aarch64-linux-gnu, libc6-dev-arm64-cross and qemu-user.
set -euo pipefail
cd "$(dirname "$0")"
out=$(mktemp -d)
trap 'rm -rf "$out"' EXIT

shims=../../../Sources/Support/Shims/CNeedletail descent=../../../Sources/Backend/CDescent
build() { clang -O2 -Wall -Werror -Wno-nullability-completeness -I $shims/include -I $descent/include processor.c $descent/lookups.c "$@"; }

build -o "$out/native"
"$out/native"
echo "$(uname -m): ok"
[ "$(uname -m)" = x86_64 ] || exit 0

qemu-x86_64 -cpu core2duo "$out/native"
echo "x86_64 without SSE 4.2: ok"

build --target=aarch64-linux-gnu -static -o "$out/arm64"
qemu-aarch64 -cpu cortex-a53 "$out/arm64"
echo "arm64: ok"
