# shellcheck shell=bash
# Functions that fetch sources, and the C library for WebAssembly, from Debian's testing. They work in the current directory.
mirror=${DEBIAN_MIRROR:-http://deb.debian.org/debian}

install_wasm_compiler() {
  "$(dirname "${BASH_SOURCE[0]}")/../tools/install-missing" clang-22 wasm-ld-22=lld-22 llvm-ar-22=llvm-22 xz=xz-utils curl make gcc \
    /usr/lib/llvm-22/lib/clang/22/lib/wasi=libclang-rt-22-dev-wasm32
}

# paragraph INDEX PACKAGE prints the last entry of a package.
paragraph() { curl -fsS "$mirror/dists/testing/main/$1.xz" | xz -d | awk -v RS= "/^Package: $2\n/ { last = \$0 } END { print last }"; }
download() { curl -fsS -o "$3" "$mirror/$1" && sha256sum --quiet -c <<<"$2  $3"; }
field() { awk -v name="$1:" '$1 == name { print $2 }'; }

# fetch_libc unpacks wasi-libc into libc.
fetch_libc() {
  local entry
  entry=$(paragraph binary-amd64/Packages wasi-libc)
  download "$(field Filename <<<"$entry")" "$(field SHA256 <<<"$entry")" libc.deb
  dpkg-deb -x libc.deb libc
}

# fetch_source PACKAGE DIR unpacks a package's source as its authors have released it.
fetch_source() {
  local entry sum archive
  entry=$(paragraph source/Sources "$1")
  read -r sum _ archive < <(grep -E '^ [0-9a-f]{64} .*\.orig\.tar\.[a-z0-9]+$' <<<"$entry")
  download "$(field Directory <<<"$entry")/$archive" "$sum" "$archive"
  mkdir "$2"
  tar -xf "$archive" -C "$2" --strip-components 1
}
