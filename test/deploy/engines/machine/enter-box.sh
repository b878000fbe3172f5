#!/usr/bin/env bash
# Usage: enter-box.sh SCRATCH offline|'' COMMAND...
# The first process in the namespaces of box.sh. It builds the box's file system in SCRATCH, and runs the command there.
set -euo pipefail
checkout=$PWD
cd "$1"
offline=$2
shift 2

mkdir root changes work data
mount -t overlay overlay -o "lowerdir=$ENGINES_CACHE/engines,upperdir=changes,workdir=work" root
mount -t proc proc root/proc
mount -t sysfs sysfs root/sys
mount --rbind /dev root/dev
mount -t tmpfs tmpfs root/run
# The engines keep their layers here, and an overlay cannot hold another one.
mount --bind data root/var/lib
mount --bind --mkdir "$ENGINES_CACHE" root/cache
for folder in "$checkout" "$(realpath "$checkout/node_modules")"; do mount --bind --mkdir -o ro "$folder" "root$folder"; done

mount -t tmpfs tmpfs root/sys/fs/cgroup
for controllers in $(cut -d: -f2 /proc/self/cgroup | grep -E '^(cpu|memory|devices|freezer|blkio|pids)'); do
  for name in ${controllers//,/ }; do mount -t cgroup --mkdir -o "$controllers" cgroup "root/sys/fs/cgroup/$name"; done
done

# These settings belong to the whole machine.
for folder in vm kernel fs; do mount --bind -o ro "root/proc/sys/$folder" "root/proc/sys/$folder"; done
hostname box
printf '127.0.0.1 localhost box\n' >root/etc/hosts
if [ "$offline" ]; then
  : >root/etc/resolv.conf
else
  mount --bind -o ro root/proc/sys/net root/proc/sys/net
  cp /etc/resolv.conf root/etc
  cat /etc/hosts >>root/etc/hosts
fi

# A chroot is not enough for runc.
cd root
mkdir machine
pivot_root . machine
export PATH=/usr/local/bin:/usr/sbin:/usr/bin
umount --lazy /machine
mount --make-rshared /
if [ "$offline" ]; then ip link set lo up; fi
cd "$checkout"
# An empty environment keeps the user's DOCKER_HOST and KUBECONFIG out of the box.
exec env -i PATH="$PATH" HOME=/root ENGINES_CACHE=/cache TERM="${TERM:-dumb}" tini -- "$@"
