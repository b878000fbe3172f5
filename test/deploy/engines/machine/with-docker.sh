#!/usr/bin/env bash
# Usage, in a box: with-docker.sh [--load] COMMAND...
# Starts Docker with the flags in DOCKERD_FLAGS, and runs the command. --load first loads the images in the cache.
set -euo pipefail
dockerd ${DOCKERD_FLAGS:-} >/cache/logs/dockerd.log 2>&1 &
dockerd=$!
trap 'kill "$dockerd" && wait "$dockerd"' EXIT
timeout 120 sh -c 'until docker info >/dev/null 2>&1; do sleep 1; done' || { tail /cache/logs/dockerd.log >&2; exit 1; }
if [ "$1" = --load ]; then
  shift
  for archive in stand-ins images; do docker load --quiet --input /cache/$archive.tar >/dev/null; done
fi
"$@"
