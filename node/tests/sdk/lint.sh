#!/usr/bin/env bash
# Lints the drivers: node/tests/sdk/lint.sh [--proof]. With --proof it runs clippy too, which compiles Unleash's SDK for Rust.
#
# ruff covers the drivers for Python.
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../harness.sh" "$0"

has() { command -v "$1" >/dev/null || { echo "SKIPPED a lint of the drivers: $1 is not installed"; false; }; }

cd "$here/drivers"
if has go; then
    [ -z "$(gofmt -l go)" ] || fail "run gofmt -w $PWD/go"
    CGO_ENABLED=0 go -C go vet "${go_flags[@]}" ./...
fi
# javac lints while it compiles.
"$here/run.sh" - --install flagd-java
if has rubocop; then
    rubocop --cache false --format quiet ruby
fi
if has phpcs; then
    for file in php/*.php; do said=$(php -l "$file") || fail "$said"; done
    phpcs -q --standard=PSR12 php
fi
if has cargo; then
    cargo fmt --check --manifest-path rust/Cargo.toml
    [ "${1:-}" != --proof ] || cargo clippy --quiet --locked --manifest-path rust/Cargo.toml --target-dir "$target/sdk-rust" -- -D warnings
fi
tools=$target/sdk-lint
reason=$(install_packages npm "$tools" eslint@10.17.0 @eslint/js@10.0.1) || skip "$reason"
NODE_PATH=$tools/node_modules "$tools/node_modules/.bin/eslint" --config "$here/../console/eslint.config.cjs" --max-warnings 0 node
echo "OK: the lints of the drivers"
