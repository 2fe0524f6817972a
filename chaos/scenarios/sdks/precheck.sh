#!/bin/sh
# Fails, with the way out, unless $CHAOS_PYTHON has the SDKs.
problem=$("$CHAOS_PYTHON" -c 'import statsig_python_core, openfeature.contrib.provider.flagd' 2>&1) && exit
cat <<TEXT
$CHAOS_PYTHON cannot import the SDKs ($(echo "$problem" | tail -n 1)). Install them:
    python3 -m venv venv && venv/bin/pip install $(xargs <"$(dirname "$0")/requirements.txt")
Then add \`--python venv/bin/python\` to the command, because sudo resets PATH.
TEXT
exit 1
