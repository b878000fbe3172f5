#!/usr/bin/env bash
# Builds the images that the tests run, whose names all begin with grapevine-test, and saves them as images.tar in the cache.
set -euo pipefail
export ADMIN_TOKEN=unused VIEWER_TOKEN=unused
network=${BUILD_NETWORK:-default}

docker build --network "$network" -t grapevine-test -f deploy/container/Dockerfile .
(cd "$ENGINES_CACHE/release" && docker build --network "$network" -t grapevine-test:released -f deploy/container/Dockerfile .)
printf 'FROM grapevine-test\nLABEL next=true\n' | docker build -t grapevine-test:next -
# Holds the namespaces of a pod.
printf 'FROM debian:13-slim\nENTRYPOINT ["sleep", "infinity"]\n' | docker build -t grapevine-test:pause -

# Usage: compose_build PROJECT FILE SERVICE...
compose_build() {
  {
    echo services:
    printf "  %s: { build: { network: $network } }\n" "${@:3}"
  } | docker compose --project-name "$1" --file "deploy/container/$2" --file - build "${@:3}"
}
compose_build grapevine-test-external compose.yaml etcd-{0,1,2} node-{0,1,2}
compose_build grapevine-test-managed compose.managed.yaml certs node-{0,1,2}

docker save --output "$ENGINES_CACHE/images.tar" $(docker images --format '{{.Repository}}:{{.Tag}}' 'grapevine-test*')
