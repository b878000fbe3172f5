#!/usr/bin/env bash
# Runs build.sh in the private Docker. First it builds the stand-in images, unless they have the current toolchains.
set -euo pipefail
here=$(dirname "$(realpath "$0")")
cache=$ENGINES_CACHE

# The build needs the machine's network for the package registries. With these flags, Docker changes nothing there, except that
# it would delete the bridge of another Docker.
flags='--data-root /cache/docker --bridge=none --iptables=false --ip6tables=false --ip-forward=false --ip-masq=false'
if [ -e /sys/class/net/docker0 ]; then
  echo "This machine's Docker cannot pull images. Give it a registry, or stop it and delete the bridge docker0." >&2
  exit 1
fi
with_docker() { "$here/box.sh" --online env DOCKERD_FLAGS="$flags" BUILD_NETWORK=host "$here/with-docker.sh" "$@"; }

recipe=$(cat "$here"/{stand-ins.Dockerfile,stand-ins.sh} && node_modules/.bin/node --version && rustc --version && go version)
if [ "$recipe" != "$(cat "$cache/stand-ins.recipe" 2>/dev/null)" ]; then
  tools=$cache/toolchains
  rm -rf "$cache"/{stand-ins.recipe,docker} "$tools"
  mkdir -p "$tools/rust"
  cp node_modules/node/bin/node "$tools"
  cp -a "$(dirname "$(realpath "$(command -v npm)")")/.." "$tools/npm"
  cp -a "$(rustc --print sysroot)"/{bin,lib} "$tools/rust"
  cp -aL "$(go env GOROOT)" "$tools/go"
  echo "registry=$(npm config get registry)" >"$tools/npmrc"
  printf 'GOPROXY=%s\nGOSUMDB=%s\n' "$(go env GOPROXY)" "$(go env GOSUMDB)" >"$tools/go.env"
  with_docker "$here/stand-ins.sh"
  rm -rf "$tools"
  echo "$recipe" >"$cache/stand-ins.recipe"
fi

with_docker sh -c "'$here/../build.sh' && docker image prune --force && docker builder prune --force --keep-storage 8GB"
