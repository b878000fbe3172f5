#!/usr/bin/env bash
# Usage: box.sh [--online] COMMAND...
# Runs a command in a box: a throwaway copy of the root file system `engines`, in private namespaces and cgroups. The box sees the
# checkout read-only, and the cache as /cache. It has no route out, unless --online gives it the machine's network.
# Every process in the box ends with the command.
set -euo pipefail
here=$(dirname "$(realpath "$0")")
network=--net
if [ "$1" = --online ]; then network= && shift; fi

scratch=$(mktemp -d "$ENGINES_CACHE/box-XXXXXX")
cgroups=()
clean_up() {
  for cgroup in "${cgroups[@]}"; do
    # The kernel needs a moment to end the processes.
    timeout 30 sh -c 'until find "$0" -depth -type d -delete 2>/dev/null; do sleep 1; done' "$cgroup" || echo "Cannot remove $cgroup." >&2
  done
  rm -rf --one-file-system "$scratch"
}
trap clean_up EXIT

for controller in cpu cpuacct cpuset memory devices freezer blkio pids; do
  parent=/sys/fs/cgroup/$controller$(sed -nE "s/^[0-9]+:([^:]*,)?$controller(,[^:]*)?://p" /proc/self/cgroup)
  cgroup=$parent/grapevine-${scratch##*/}
  # Controllers may share a hierarchy.
  if [ -d "$cgroup" ]; then continue; fi
  mkdir "$cgroup"
  cgroups+=("$cgroup")
  case $controller in
    cpuset) cp "$parent"/cpuset.{cpus,mems} "$cgroup" ;;
    # By default, the whole box would compete for the CPU like a single process.
    cpu) echo 6144 >"$cgroup/cpu.shares" ;;
  esac
done

(
  for cgroup in "${cgroups[@]}"; do echo "$BASHPID" >"$cgroup/cgroup.procs"; done
  exec setpriv --pdeathsig KILL unshare --mount --pid --cgroup --uts --ipc $network --fork --kill-child \
    "$here/enter-box.sh" "$scratch" "${network:+offline}" "$@"
)
