#!/usr/bin/env bash
# Runs the pytest files of one directory beside this script: run.sh PATH_TO_MERIDIAN DIRECTORY [WORD…]
# The tests get the words. PYTEST_ADDOPTS holds options of pytest, such as `-k NAME`.
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/harness.sh"
suite=${2:?name a directory, such as cdn} words=("${@:3}")

reason=$(install_packages pip "$target/pytest" 'pytest==9.*') || skip "$suite: $reason"
PATH=$PATH:/usr/sbin CARGO_TARGET_DIR=$target "$target/pytest/bin/pytest" "$here/$suite"/test_*.py \
    --basetemp="$work/tests" --binary="$binary" "${words[@]/#/--word=}"
