# Stand-ins for the images that the files in deploy/container name, for a machine that reaches no image registry.
# They consist of Debian's packages and of this machine's toolchains, which are the build context.

FROM debian:13-slim AS node-slim
RUN apt-get update && apt-get install -y --no-install-recommends libatomic1 && rm -rf /var/lib/apt/lists/* \
  && useradd --uid 1000 --user-group --create-home node
COPY node /usr/local/bin/node
COPY npm /usr/local/lib/node_modules/npm
COPY npmrc /usr/local/etc/npmrc
RUN ln -s ../lib/node_modules/npm/bin/npm-cli.js /usr/local/bin/npm
ENV NODE_EXTRA_CA_CERTS=/etc/ssl/certs/ca-certificates.crt

FROM node-slim AS node
RUN apt-get update && apt-get install -y --no-install-recommends gcc g++ libc6-dev make && rm -rf /var/lib/apt/lists/*

FROM debian:13-slim AS rust
COPY rust /usr/local/rustup/toolchain
RUN mkdir -p /usr/local/cargo/bin && ln -s /usr/local/rustup/toolchain/bin/* /usr/local/cargo/bin

FROM debian:13-slim AS golang
COPY go /usr/local/go
COPY go.env /root/.config/go/env
ENV PATH=/usr/local/go/bin:$PATH

FROM debian:13-slim AS haproxy
RUN apt-get update && apt-get install -y --no-install-recommends haproxy && rm -rf /var/lib/apt/lists/*
USER haproxy
STOPSIGNAL SIGUSR1
CMD ["haproxy", "-W", "-db", "-f", "/usr/local/etc/haproxy/haproxy.cfg"]

FROM debian:13-slim AS prometheus
RUN apt-get update && apt-get install -y --no-install-recommends prometheus && rm -rf /var/lib/apt/lists/* \
  && install -d -o nobody /prometheus
USER nobody
ENTRYPOINT ["prometheus"]
