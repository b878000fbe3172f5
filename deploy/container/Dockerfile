# Image of a Grapevine node. Build it in the root of a clone:
#   docker build -t grapevine -f deploy/container/Dockerfile .

# The native TLS engine. This image has a C compiler, and the same C library as the final one.
FROM node:26 AS native
COPY --from=rust:1.100-slim /usr/local/rustup /usr/local/rustup
COPY --from=rust:1.100-slim /usr/local/cargo /usr/local/cargo
ENV RUSTUP_HOME=/usr/local/rustup CARGO_HOME=/usr/local/cargo PATH=/usr/local/cargo/bin:$PATH
WORKDIR /build
# Only the files that this step reads, so that a change elsewhere does not repeat it.
COPY core/errors.ts core/
COPY src/listeners/native/addon.ts src/listeners/native/
COPY scripts/native.ts scripts/
COPY native native
RUN node scripts/native.ts build && node scripts/native.ts pack

FROM node:26-slim AS installed
WORKDIR /build
COPY package.json package-lock.json ./
# Install scripts would only download a second Node.js runtime.
RUN npm ci --ignore-scripts --no-audit --no-fund

FROM installed AS dependencies
RUN npm prune --omit=dev --ignore-scripts --no-audit --no-fund

FROM installed AS build
COPY . .
RUN npm run build

# For managed etcd. The version is the one that scripts/build-etcd.ts builds for the tests.
FROM golang:1.27 AS etcd
WORKDIR /etcd
RUN printf 'module etcd\nrequire go.etcd.io/etcd/server/v3 v3.6.17\n' > go.mod \
  && CGO_ENABLED=0 go build -mod=mod -o etcd go.etcd.io/etcd/server/v3
# The licenses of Go, of etcd and of the modules that it links must accompany the binary.
RUN install -D -m 644 "$(go env GOROOT)/LICENSE" licenses/go/LICENSE \
  && go list -deps -f '{{with .Module}}{{.Path}} {{.Dir}}{{end}}' go.etcd.io/etcd/server/v3 | sort -u | while read -r module folder; do \
    find "$folder" -maxdepth 1 -type f \( -iname 'LICEN[CS]E*' -o -iname 'NOTICE*' \) -exec install -D -m 644 -t "licenses/$module" {} +; \
  done

FROM node:26-slim
LABEL org.opencontainers.image.title="Grapevine" \
  org.opencontainers.image.description="A clustered MQTT 5 broker" \
  org.opencontainers.image.version="0.8.0" \
  org.opencontainers.image.licenses="Apache-2.0"
RUN apt-get update && apt-get install -y --no-install-recommends tini && rm -rf /var/lib/apt/lists/*
COPY --from=etcd /etcd/etcd /usr/local/bin/etcd
COPY --from=etcd /etcd/licenses /usr/local/share/licenses/etcd
COPY --from=dependencies /build/node_modules /opt/grapevine/node_modules
COPY --from=native /build/dist/native /opt/grapevine/dist/native
COPY --from=build /build/package.json /build/LICENSE /opt/grapevine/
COPY --from=build /build/bin /opt/grapevine/bin
COPY --from=build /build/docs/operate/RUNBOOK.md /opt/grapevine/docs/operate/
COPY --from=build /build/dist /opt/grapevine/dist
RUN ln -s /opt/grapevine/bin/grapevine.js /usr/local/bin/grapevine \
  && install -d -o node -g node /var/lib/grapevine
ENV GRAPEVINE_DEFAULT_CONFIG=/etc/grapevine/node.yaml
# By default `node.dataDir` is a subdirectory of this one.
WORKDIR /var/lib/grapevine
VOLUME /var/lib/grapevine
# The user `node`, by number, so that Kubernetes can verify runAsNonRoot.
USER 1000
# MQTT, mesh, promoted replicas and admin. With node.workers, each further worker takes the next mesh port.
EXPOSE 1883 7883 7950-7999 8080
# With admin.tls, a live node answers plain HTTP with 426. With admin.enabled: false, run with --no-healthcheck.
HEALTHCHECK --start-period=60s CMD ["node", "-e", "fetch('http://127.0.0.1:8080/health').then(({ ok, status }) => process.exit(ok || status === 426 ? 0 : 1), () => process.exit(1))"]
# Linux discards the signals that a first process does not handle, so without an init a starting node would miss its stop signal.
# -s lets tini run under another init, as with `docker run --init`.
ENTRYPOINT ["tini", "-s", "--", "grapevine"]
CMD ["start"]
