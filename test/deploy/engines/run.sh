#!/usr/bin/env bash
# Usage: npm run test:engines [-- docker|kubernetes [MOCHA_FLAG...]]
# Builds the image, and runs the tests of this folder in real engines. CONTRIBUTING.md lists the requirements.
set -euo pipefail
here=$(dirname "$(realpath "$0")")
machine=$here/machine
cd "$here/../../.."
engines=${1:-docker kubernetes}
case $engines in docker | kubernetes | 'docker kubernetes') ;; *) sed -n '2s/^# //p' "$0" >&2 && exit 2 ;; esac
mocha=(node_modules/.bin/node node_modules/mocha/bin/mocha.js --exit "${@:2}")
docker_tests=("${mocha[@]}" "$here"/{image,compose}.suite.ts)

export ENGINES_CACHE=${ENGINES_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/grapevine-engines}
mkdir -p "$ENGINES_CACHE/logs"
exec 9>"$ENGINES_CACHE/lock"
flock --nonblock 9 || { echo "Another run is using $ENGINES_CACHE." >&2; exit 1; }

# Only the latest release has a recorded surface.
rm -rf "$ENGINES_CACHE/release"
git archive --prefix release/ "$(basename test/compat/surfaces/*.json .json)" | tar -x -C "$ENGINES_CACHE"

echo "Building the images. The output is in $ENGINES_CACHE/logs/build.log."
logged() { "$@" >"$ENGINES_CACHE/logs/build.log" 2>&1 || { tail -n 30 "$ENGINES_CACHE/logs/build.log" >&2; exit 1; }; }
# The tests connect to published ports on loopback, so a remote Docker does not count.
if [[ $(docker context inspect --format '{{.Endpoints.docker.Host}}' 2>/dev/null) == unix:* ]] && docker pull debian:13-slim >/dev/null 2>&1; then
  logged "$here/build.sh"
else
  "$machine/ensure-engines.sh"
  logged "$machine/build-with-stand-ins.sh"
  docker_tests=("$machine/box.sh" "$machine/with-docker.sh" --load "${docker_tests[@]}")
fi

status=0
if [[ $engines == *docker* ]]; then "${docker_tests[@]}" || status=1; fi
if [[ $engines == *kubernetes* ]]; then
  "$machine/ensure-engines.sh"
  "$machine/box.sh" "$machine/with-kubernetes.sh" "${mocha[@]}" "$here/kubernetes.suite.ts" || status=1
fi
exit $status
