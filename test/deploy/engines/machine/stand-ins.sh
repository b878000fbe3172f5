#!/usr/bin/env bash
# Usage, in a box with Docker: stand-ins.sh
# Builds the stand-in images. Docker asks no registry for a tag that it has.
set -euo pipefail

tar -C /cache/slim -c . | docker import --change 'ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin' - debian:13-slim
for stand_in in node-slim=node:26-slim node=node:26 rust=rust:1.100-slim golang=golang:1.27 haproxy=haproxy:3.2 prometheus=prom/prometheus:v3.5.0; do
  docker build --network host --target "${stand_in%=*}" --tag "${stand_in#*=}" --file "$(dirname "$0")/stand-ins.Dockerfile" /cache/toolchains
done
docker save --output /cache/stand-ins.tar haproxy:3.2 prom/prometheus:v3.5.0
