#!/usr/bin/env bash
# Leaves `helm package` to $REAL_HELM. The registry is a directory below $PUBLISHED.
set -euo pipefail

case $* in
    "package "*) exec "$REAL_HELM" "$@" ;;
    "registry login "*" --password-stdin") grep --quiet . ;;
    "push "*" oci://"*) install -D --target-directory "$PUBLISHED/${3#oci://}" "$2" ;;
    *) echo "the stand-in for helm does not know '$*': add it" >&2 && exit 2 ;;
esac
