#!/bin/sh
# Runs a command with $CHAOS_HOST pointing at an agent. A region has room for one, because its applications share ports.
set -eu
cache=$(mktemp -d)
"$CHAOS_MERIDIAN" agent --cache-dir "$cache" --region "$CHAOS_REGION" &
agent=$!
trap 'kill "$agent"; wait "$agent"; rm -r "$cache"' EXIT
until "$CHAOS_MERIDIAN" health ready --admin 127.0.0.1:7403 >/dev/null 2>&1; do
    kill -0 "$agent"
    sleep 0.1
done
CHAOS_HOST=127.0.0.1 "$@"
