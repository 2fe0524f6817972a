#!/bin/sh
# Takes the place of node/packaging/pgo.sh, with the program in $FINISHED_PROGRAMS.
set -eu
install -D "$FINISHED_PROGRAMS/meridian" target/pgo/meridian
