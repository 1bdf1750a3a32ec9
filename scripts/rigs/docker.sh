#!/bin/bash
# A private Docker engine with Compose and a one-node Swarm, for tests.
# It has its own network, mount, pid and cgroup namespaces and no route out; `run` reaches its published ports.
# No image is pulled: localhost/busybox:1 and :2 are built here, serve their version on port 8080 and exit 0 on SIGTERM.
# Needs root, cgroup v1, micromamba and the packages that scripts/components.py lists for docker.
#   RIG_ENGINE   system (the installed dockerd, the default), or the Debian release to take it from, such as forky
#   RIG_STORE    the image store: overlay2 (the default) or containerd
#   RIG_COMPOSE  a Compose version on conda-forge, such as 2 or 2.26.1 (default: the newest)
#   RIG_TOOLS    a folder in which rigs share these downloads
USAGE="up DIR | down DIR | run DIR COMMAND... | stop-engine DIR | start-engine DIR | flush-execs DIR | compose DIR VERSION"
set -euo pipefail
die() { echo "${0##*/}: $*" >&2; exit 1; }
[ $# -ge 2 ] || die "usage: $USAGE"
[ "$(id -u)" = 0 ] || die "needs root"
VERB=$1 D=$(realpath -m "$2"); shift 2
TOOLS=$(realpath -m "${RIG_TOOLS:-$D/tools}/$(basename "$0" .sh)") S=$D/state FIRST=
ENGINE=${RIG_ENGINE:-system} STORE=${RIG_STORE:-overlay2}
NAME=rig-$(printf %s "$D" | sha256sum | cut -c1-10)
CONTROLLERS="cpu cpuacct cpuset memory devices freezer blkio pids name=systemd"

await() { local end=$((SECONDS + 240)); until "$@" >/dev/null 2>&1; do ((SECONDS < end)) || die "timed out: $* (see $D/log)"; sleep 0.3; done; }
alive() { [ -s "$S/pid" ] && grep -qs "/$NAME" "/proc/$(<"$S/pid")/cgroup"; }
join() { local g; while read -r g; do echo $BASHPID >"$g/cgroup.procs"; done <"$S/cgroups"; }
inside() { (join; exec setsid -w nsenter -t "$(<"$S/pid")" -m -n -p -u -i -C env -i PATH="$FIRST/usr/sbin:/usr/bin" "$@"); }
daemon() { inside setsid -f "$@" </dev/null >>"$D/log/$1.log" 2>&1; }

# Own network, mounts, pids, host name and cgroups (below the caller's, so its limits still hold).
isolate() {
  local c g
  for c in $CONTROLLERS; do
    g=/sys/fs/cgroup/${c#*=}$(awk -F: -v c="$c" '$2 == c {print $3}' /proc/self/cgroup)/$NAME
    mkdir -p "$g"; echo "$g" >>"$S/cgroups"
    [ "$c" != cpu ] || echo 4096 >"$g/cpu.shares" # the whole rig weighs as four processes, not one
    [ "$c" != cpuset ] || { cat "$g/../cpuset.cpus" >"$g/cpuset.cpus"; cat "$g/../cpuset.mems" >"$g/cpuset.mems"; }
  done
  (join; exec setsid unshare -m -n -p -u -i -C -f --kill-child --mount-proc tini -- sleep infinity) </dev/null >"$D/log/init.log" 2>&1 &
  await pgrep -P $! -x tini; pgrep -P $! -x tini >"$S/pid"
  inside S="$S" CONTROLLERS="$CONTROLLERS" bash -eu <<'END'
hostname rig; ip link set lo up
umount -l /sys; mount -t sysfs -o ro sysfs /sys; mount -t tmpfs tmpfs /sys/fs/cgroup
for c in $CONTROLLERS; do mkdir /sys/fs/cgroup/${c#*=}; mount -t cgroup -o $c cgroup /sys/fs/cgroup/${c#*=}; done
# Only /proc/sys/net, which belongs to the network namespace, stays writable.
for p in /proc/sys/*; do [ $p = /proc/sys/net ] || mount --bind -o ro $p $p; done
mount -t tmpfs tmpfs /run
for p in /var/lib /var/log; do mkdir -p $S$p; mount --bind $S$p $p; done
mount --make-rshared /
END
}

prepare() {
  [[ $D =~ ^[A-Za-z0-9/._-]{2,70}$ && ! $D =~ ^/(run|var/lib|var/log)(/|$) ]] || die "DIR must be a plain path of at most 70 characters outside /run, /var/lib and /var/log"
  grep -q :cpu: /proc/self/cgroup || die "needs cgroup v1 with one hierarchy per controller"
  ! alive || die "already up"
  down; mkdir -p "$D/log"; mkdir -m 700 "$S"; : >"$S/cgroups"
  trap down EXIT
}

rootfs() {
  mkdir -p "$1"/{bin,etc,tmp}; chmod 1777 "$1/tmp"; cp /bin/busybox "$1/bin/"
  chroot "$1" /bin/busybox --install -s /bin
  echo root:x:0:0::/:/bin/sh >"$1/etc/passwd"
}

# When pid 1 of the rig ends, the kernel ends its other processes and drops its mounts and links.
down() {
  local g
  [ -f "$S/cgroups" ] || return 0
  if alive; then kill -KILL "$(<"$S/pid")"; fi
  while read -r g; do [ ! -d "$g" ] || find "$g" -name freezer.state -exec sh -c 'echo THAWED >"$0"' {} \; ; done <"$S/cgroups"
  while read -r g; do [ ! -d "$g" ] || await find "$g" -depth -type d -delete; done <"$S/cgroups"
  rm -rf --one-file-system "$S" "$D/env"
}

# An exec that was starting when its container was paused, such as a health check, blocks the unpause for ever. Let it start.
flush_execs() {
  local state
  for state in $(find "$(grep /freezer/ "$S/cgroups")" -name freezer.state -exec grep -ls FROZEN {} +); do
    has_no_runc "$state" || { echo THAWED >"$state"; await has_no_runc "$state"; echo FROZEN >"$state"; }
  done
}
has_no_runc() { ! ps -o comm= -p "$(paste -sd, "${1%/*}/cgroup.procs")" | grep ^runc >/dev/null; }

start_engine() { FIRST=$S/engine/usr/sbin: daemon dockerd --config-file "$S/daemon.json"; await docker version; }

# dockerd of a later Debian release, unpacked into TOOLS; nothing is installed from that release.
download_engine() (
  rm -rf "$TOOLS/part"; mkdir -p "$TOOLS"/part/{lists/partial,none}; cd "$TOOLS/part"
  . /etc/os-release
  mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' "Release: $VERSION_CODENAME" | sed -n 1p)
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $ENGINE main" >sources.list
  set -- -qq -o Dir::Etc::sourcelist="$PWD/sources.list" -o Dir::Etc::sourceparts="$PWD/none" -o Dir::State::lists="$PWD/lists" -o Dir::Cache="$PWD"
  apt-get "$@" update; apt-get "$@" download docker.io; dpkg-deb -x docker.io_*.deb files
  files/usr/sbin/dockerd --version; mv files "$TOOLS/engine-$ENGINE"; rm -r "$TOOLS/part"
)

# Print the path of this version of Compose, or of the newest.
compose() {
  local folder=$TOOLS/compose-${1:-newest}
  mkdir -p "$TOOLS"
  (flock 9; [ -x "$folder/bin/docker-compose" ] || micromamba create -q -y -p "$folder" -c conda-forge "docker-compose${1:+=$1}" >&2) 9>"$TOOLS.lock" || exit
  echo "$folder/bin/docker-compose"
}

up() {
  case $STORE in
    overlay2) store='"storage-driver": "overlay2"' driver=overlay2 ;;
    containerd) store='"features": {"containerd-snapshotter": true}' driver=overlayfs ;;
    *) die "invalid RIG_STORE: $STORE; expected overlay2 or containerd" ;;
  esac
  prepare
  plugin=$(compose "${RIG_COMPOSE:-}")
  (flock 9; [ "$ENGINE" = system ] || [ -d "$TOOLS/engine-$ENGINE" ] || download_engine) 9>"$TOOLS.lock"
  [ "$ENGINE" = system ] || ln -s "$TOOLS/engine-$ENGINE" "$S/engine"
  SECONDS=0
  isolate
  mkdir -p "$S"/{bin,client/cli-plugins}
  ln -s /usr/bin/docker "$S/bin/"; ln -s "$plugin" "$S/client/cli-plugins/"
  cat >"$D/env" <<END
unset DOCKER_CONTEXT DOCKER_TLS_VERIFY DOCKER_CERT_PATH DOCKER_API_VERSION
export DOCKER_HOST=unix://$S/docker.sock DOCKER_CONFIG=$S/client PATH=$S/bin:"\$PATH"
END
  . "$D/env"
  cat >"$S/containerd.toml" <<END
version = 2
disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]
END
  cat >"$S/daemon.json" <<END
{"hosts": ["$DOCKER_HOST"], "containerd": "/run/containerd/containerd.sock", $store,
 "exec-opts": ["native.cgroupdriver=cgroupfs"], "dns": ["127.0.0.1"]}
END
  inside sh -ec 'mount -t tmpfs tmpfs /etc/docker; : >/run/resolv.conf; mount --bind /run/resolv.conf /etc/resolv.conf'
  daemon containerd --config "$S/containerd.toml"; await inside test -S /run/containerd/containerd.sock
  start_engine
  [ "$(docker info --format '{{.Driver}}')" = $driver ] || die "this engine has no $STORE image store; choose a newer RIG_ENGINE"
  rootfs "$S/image"
  for v in 1 2; do
    tar -C "$S/image" -c . | docker import -c "ENV PATH=/bin VERSION=$v" \
      -c 'CMD ["sh", "-c", "trap \"exit 0\" TERM; echo $VERSION >/tmp/index.html; httpd -f -p 8080 -h /tmp & wait $!"]' - "localhost/busybox:$v" >/dev/null
  done
  docker swarm init --advertise-addr 127.0.0.1 --listen-addr 127.0.0.1 >/dev/null
  docker run --rm localhost/busybox:1 true
  trap - EXIT; echo "up in $SECONDS s; use: . $D/env"
}

case $VERB in
  up | down) $VERB ;;
  compose) compose "$@" ;;
  run) alive || die "not up"; . "$D/env"; exec nsenter -t "$(<"$S/pid")" -n "$@" ;;
  stop-engine) alive || die "not up"; inside sh -c 'kill "$(cat /run/docker.pid)"'; await inside test ! -e /run/docker.pid ;;
  start-engine) alive || die "not up"; . "$D/env"; start_engine ;;
  flush-execs) alive || die "not up"; flush_execs ;;
  *) die "usage: $USAGE" ;;
esac
