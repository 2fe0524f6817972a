#!/usr/bin/env bash
# Lints and tests the program in this directory.
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../../node/tests/harness.sh" "$0"

require go
[ -z "$(gofmt -l "$here")" ] || fail "run gofmt -w $here"
CGO_ENABLED=0 go -C "$here" vet "${go_flags[@]}" .
CGO_ENABLED=0 go -C "$here" test "${go_flags[@]}" .
