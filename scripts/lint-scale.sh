#!/usr/bin/env bash
# Lints the Python and C of bench/scale. Installs ruff below node_modules.
set -e
cd "$(dirname "$0")/.."
tools=node_modules/.cache/ruff
[ -x $tools/bin/ruff ] || python3 -m pip install --quiet --target $tools ruff==0.17.8
$tools/bin/ruff check --no-cache bench/scale
$tools/bin/ruff format --no-cache --check bench/scale/*.py
gcc -Wall -Werror -fsyntax-only bench/scale/mload.c
