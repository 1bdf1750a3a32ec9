#!/bin/bash
# A private Podman, for tests, with the commands and images of docker.sh. The docker CLI and Compose use its compatible socket.
# Podman's health checks are systemd timers, so it runs on Debian 13 with systemd as its init, in namespaces with no route out.
# Its cgroup has no controllers, so containers have no usage figures or limits.
# Needs root, a mounted cgroup2 hierarchy, micromamba and the packages that scripts/components.py lists for podman.
# RIG_COMPOSE and RIG_TOOLS are those of docker.sh. RIG_SHARE names a folder that containers can mount by its own path.
USAGE="up DIR | down DIR | run DIR COMMAND..."
set -euo pipefail
die() { echo "${0##*/}: $*" >&2; exit 1; }
[ $# -ge 2 ] || die "usage: $USAGE"
[ "$(id -u)" = 0 ] || die "needs root"
VERB=$1 D=$(realpath -m "$2"); shift 2
TOOLS=$(realpath -m "${RIG_TOOLS:-$D/tools}/docker") S=$D/state
ROOT=$TOOLS/podman
NAME=rig-$(printf %s "$D" | sha256sum | cut -c1-10)
PACKAGES=systemd-sysv,dbus,iproute2,nftables,busybox-static,podman,crun,aardvark-dns,catatonit,python3
# No namespace confines these capabilities.
DROP=-sys_time,-sys_module,-sys_rawio,-sys_pacct,-sys_tty_config,-syslog,-wake_alarm,-block_suspend,-audit_control,-audit_read,-mac_admin,-mac_override

await() { local end=$((SECONDS + 240)); until "$@" >/dev/null 2>&1; do ((SECONDS < end)) || die "timed out: $* (see $D/log)"; sleep 0.3; done; }
alive() { [ -s "$S/pid" ] && grep -qs "/$NAME" "/proc/$(<"$S/pid")/cgroup"; }
join() { local g; g=$(<"$S/cgroup")/${1:-}; mkdir -p "$g"; echo $BASHPID >"$g/cgroup.procs"; }
inside() (join commands; exec nsenter -t "$(<"$S/pid")" -m -n -p -u -i -C setpriv --bounding-set "$DROP" env -i HOME=/root PATH=/usr/sbin:/usr/bin "$@")
put() { mkdir -p "$(dirname "$S/upper/$1")"; printf '%s\n' "${@:2}" >"$S/upper/$1"; }
mask() { local u; mkdir -p "$S/upper/etc/systemd/system"; for u; do ln -s /dev/null "$S/upper/etc/systemd/system/$u"; done; }

build_root() (
  . /etc/os-release
  mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' "Release: $VERSION_CODENAME" | sed -n 1p)
  rm -rf --one-file-system "$ROOT.part"
  unshare -m -p -u -i -f --mount-proc mmdebstrap --mode=root --variant=essential --include="$PACKAGES" --dpkgopt=force-unsafe-io \
    trixie "$ROOT.part" "$mirror" >"$D/log/build.log" 2>&1
  mv "$ROOT.part" "$ROOT"
)

boot() {
  (join; exec setsid unshare -m -n -p -u -i -C -f --kill-child env -i PATH=/usr/sbin:/usr/bin S="$S" ROOT="$ROOT" DROP="$DROP" SHARE="${RIG_SHARE:-}" bash -euc '
    mount -t overlay -o lowerdir=$ROOT,upperdir=$S/upper,workdir=$S/scratch overlay $S/root; cd $S/root
    mount -t proc proc proc; mount -t sysfs -o ro sysfs sys; mount -t cgroup2 cgroup2 sys/fs/cgroup
    # Only /proc/sys/net, which belongs to the network namespace, stays writable.
    for p in proc/sys/* proc/{sysrq-trigger,irq,bus}; do [ $p = proc/sys/net ] || [ ! -e $p ] || mount --bind -o ro $p $p; done
    mount -t tmpfs -o mode=755 tmpfs dev; mkdir dev/pts; mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts; ln -s pts/ptmx dev/ptmx
    cp -a $ROOT/dev/{null,zero,full,random,urandom,tty} dev/
    mount --bind -m $S/containers var/lib/containers; mount --bind -m $S/sockets rig
    [ -z "$SHARE" ] || mount --bind -m "$SHARE" "./$SHARE"
    mkdir -p .old; pivot_root . .old; hash -r; umount -l /.old; mount --make-rshared /
    exec setpriv --bounding-set $DROP env -i container=rig /sbin/init') </dev/null >>"$D/log/init.log" 2>&1 &
  disown; await pgrep -P $! -x systemd; pgrep -P $! -x systemd >"$S/pid"
  await inside test -S /run/dbus/system_bus_socket
  inside systemctl is-system-running --wait >/dev/null || inside systemctl --failed >&2
}

# Ends every process of the rig at once. The kernel then drops its mounts and links.
down() {
  local g
  [ -f "$S/cgroup" ] || return 0
  g=$(<"$S/cgroup")
  [ ! -d "$g" ] || { echo 1 >"$g/cgroup.kill"; await find "$g" -depth -type d -delete; }
  rm -rf --one-file-system "$S" "$D/env"
}

up() {
  local unified plugin v
  [[ $D =~ ^[A-Za-z0-9/._-]{2,60}$ ]] || die "DIR must be a plain path of at most 60 characters"
  unified=$(findmnt -n -f -t cgroup2 -o TARGET) || die "needs a mounted cgroup2 hierarchy"
  ! alive || die "already up"
  down; mkdir -p "$D/log" "$TOOLS"
  plugin=$("$(dirname "$0")/docker.sh" compose "$D" "${RIG_COMPOSE:-}")
  (flock 9; [ -d "$ROOT" ] || build_root) 9>"$TOOLS.lock"
  SECONDS=0
  mkdir -m 700 "$S"; mkdir -p "$S"/{upper,scratch,root,containers,sockets,bin,client/cli-plugins}
  echo "$unified$(sed -n 's/^0:://p' /proc/self/cgroup)/$NAME" >"$S/cgroup"
  trap down EXIT
  put etc/hostname rig; put etc/hosts '127.0.0.1 localhost rig'; put etc/resolv.conf 'nameserver 127.0.0.1'
  put etc/machine-id "$(tr -d - </proc/sys/kernel/random/uuid)"
  mask tmp.mount systemd-tmpfiles-{setup,clean}.service timers.target getty.target ldconfig.service podman-auto-update.service netavark-dhcp-proxy.{service,socket} \
    modprobe@.service systemd-{sysctl,binfmt,modules-load,random-seed,remount-fs,pstore}.service \
    proc-sys-fs-binfmt_misc.{automount,mount} sys-{kernel-{config,debug,tracing},fs-fuse-connections}.mount dev-hugepages.mount
  put etc/systemd/system/podman.socket.d/rig.conf '[Socket]' 'ListenStream=' 'ListenStream=/rig/engine.sock'
  put etc/systemd/system/sockets.target.d/rig.conf '[Unit]' 'Wants=podman.socket'
  # Its containers keep within the caller's limits.
  put etc/containers/containers.conf '[containers]' 'pids_limit = 0' 'default_ulimits = ["nofile=1024:1024", "nproc=4096:4096"]'
  put etc/containers/registries.conf.d/rig.conf '[[registry]]' 'location = "127.0.0.1"' 'insecure = true' '[[registry]]' 'location = "localhost"' 'insecure = true'
  boot
  ln -s sockets/engine.sock "$S/docker.sock"; ln -s /usr/bin/docker "$S/bin/"; ln -s "$plugin" "$S/client/cli-plugins/"
  cat >"$D/env" <<END
unset DOCKER_CONTEXT DOCKER_TLS_VERIFY DOCKER_CERT_PATH DOCKER_API_VERSION
export DOCKER_HOST=unix://$S/docker.sock DOCKER_CONFIG=$S/client DOCKER_BUILDKIT=0 PATH=$S/bin:"\$PATH"
END
  inside sh -ec 'mkdir -p /image/bin /image/etc; mkdir -m 1777 /image/tmp; cp /bin/busybox /image/bin/; chroot /image /bin/busybox --install -s /bin
    echo root:x:0:0::/:/bin/sh >/image/etc/passwd; tar -C /image -cf /image.tar .'
  for v in 1 2; do
    inside podman import -c 'ENV PATH=/bin' -c "ENV VERSION=$v" \
      -c 'CMD ["sh", "-c", "trap \"exit 0\" TERM; echo $VERSION >/tmp/index.html; httpd -f -p 8080 -h /tmp & wait $!"]' /image.tar "localhost/busybox:$v" >>"$D/log/init.log" 2>&1
  done
  trap - EXIT; echo "up in $SECONDS s; use: . $D/env"
}

case $VERB in
  up | down) $VERB ;;
  run) alive || die "not up"; . "$D/env"; exec nsenter -t "$(<"$S/pid")" -n "$@" ;;
  *) die "usage: $USAGE" ;;
esac
