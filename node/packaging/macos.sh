#!/usr/bin/env bash
# Compiles the command for macOS on Linux, as far as that goes without Apple's SDK: Zig compiles the C libraries, and Rust
# checks the code. Nothing is linked or run. The tools come from conda-forge, because it has Rust and Zig together.
set -euo pipefail
cd "$(dirname "$0")/../.."

platform=aarch64-apple-darwin
tools=$PWD/target/macos/tools
if [ ! -x "$tools/bin/zig" ]; then
    command -v micromamba >/dev/null || { echo "SKIPPED macOS: micromamba is not installed" && exit 0; }
    micromamba create --yes --quiet --prefix "$tools" --override-channels --channel conda-forge \
        rust=1.96 "rust-std-$platform=1.96" zig=0.15
fi

# The crate cc names the platform as Apple's compiler does, and Zig has other names.
cat >"$tools/cc" <<'SCRIPT'
#!/usr/bin/env bash
arguments=()
while [ $# -gt 0 ]; do
    case $1 in
        -arch) shift ;;
        --target=*) ;;
        *) arguments+=("$1") ;;
    esac
    shift
done
# From macOS 10.15 on, mimalloc includes a header that only Apple's SDK has.
exec zig cc -target aarch64-macos -DMAC_OS_X_VERSION_MIN_REQUIRED=101400 "${arguments[@]}"
SCRIPT
chmod +x "$tools/cc"

export PATH=$tools/bin:$PATH CC_aarch64_apple_darwin=$tools/cc AR_aarch64_apple_darwin="zig ar" SDKROOT=$tools
export CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_LINKER=cc
cargo check --locked --package meridian --target "$platform" --target-dir target/macos
echo "OK: the command compiles for macOS"
