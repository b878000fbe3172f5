#!/usr/bin/env bash
# Installs the private engines in ENGINES_CACHE, unless the current install.sh has already done that.
set -euo pipefail
install=$(dirname "$(realpath "$0")")/install.sh
fail() { echo "The private engines need $1." >&2; exit 1; }

[ "$(id -u)" = 0 ] || fail root
[ -d /sys/fs/cgroup/memory ] || fail 'cgroup v1'
if cmp --silent "$install" "$ENGINES_CACHE/installed-by"; then exit; fi
for program in apt-get micromamba; do command -v $program >/dev/null || fail "$program on PATH"; done

log=$ENGINES_CACHE/logs/install.log
echo "Installing Docker and Kubernetes in the cache. The output is in $log."
rm -f "$ENGINES_CACHE/installed-by"
unshare --mount "$install" "$ENGINES_CACHE" >"$log" 2>&1 || { tail -n 30 "$log" >&2; exit 1; }
cp "$install" "$ENGINES_CACHE/installed-by"
