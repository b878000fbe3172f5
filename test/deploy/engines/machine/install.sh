#!/usr/bin/env bash
# Usage: install.sh DIRECTORY
# Installs two root file systems in DIRECTORY: `slim`, a minimal Debian 13, and `engines`, which adds Docker and Kubernetes.
# The packages come from the Debian mirror and the conda configuration of this machine. Run it in a mount namespace of its own.
set -euo pipefail
cd "$1"
rm -rf downloads slim engines
mkdir -p downloads/lists/partial

# Private package lists leave those of the machine as they are.
apt=(apt-get -qq -o Dir::State::Lists="$PWD/downloads/lists" -o Dir::Cache="$PWD/downloads" -o APT::Sandbox::User=root)
"${apt[@]}" update || echo 'Some package sources did not answer. Only the Debian mirror is needed.'
mirror=$("${apt[@]}" indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
[ -n "$mirror" ] || { echo 'The apt configuration of this machine names no Debian mirror.' >&2; exit 1; }
(cd downloads && "${apt[@]}" download debootstrap && dpkg-deb --extract debootstrap_*.deb debootstrap)

mamba() {
  CONDA_PKGS_DIRS=$PWD/downloads/conda-packages XDG_CACHE_HOME=$PWD/downloads \
    micromamba "$@" --quiet --yes --root-prefix "$PWD/downloads/mamba" --prefix "$PWD/downloads/conda"
}
mamba create --channel conda-forge kubernetes-server kubernetes-node kubernetes-client kubernetes-helm coredns &
conda=$!

DEBOOTSTRAP_DIR=$PWD/downloads/debootstrap/usr/share/debootstrap \
  downloads/debootstrap/usr/sbin/debootstrap --variant=minbase --include=ca-certificates trixie slim "$mirror"
rm slim/var/cache/apt/archives/*.deb
# A mirror or a registry may have a certificate that only this machine trusts.
for copy in etc/ssl/certs/ca-certificates.crt usr/local/share/ca-certificates/machine.crt; do
  cp "${SSL_CERT_FILE:-/etc/ssl/certs/ca-certificates.crt}" "slim/$copy"
done
apt-config dump Acquire::http Acquire::https >slim/etc/apt/apt.conf.d/50machine
# Installing a package must not start its service.
printf '#!/bin/sh\nexit 101\n' | install /dev/stdin slim/usr/sbin/policy-rc.d

cp -a slim engines
mount -t proc proc engines/proc
DEBIAN_FRONTEND=noninteractive chroot engines sh -c 'apt-get -qq update && apt-get -qq install --no-install-recommends \
  docker.io docker-cli docker-buildx docker-compose containerd runc containernetworking-plugins etcd-server \
  iptables nftables iproute2 conntrack procps openssl mosquitto-clients libatomic1 tini && apt-get clean'
umount engines/proc

wait "$conda"
cp -L downloads/conda/bin/{kube-apiserver,kube-controller-manager,kube-scheduler,kube-proxy,kubelet,kubectl,helm,coredns} engines/usr/local/bin
# This also takes the environment out of the user's list.
mamba env remove
rm -rf downloads
