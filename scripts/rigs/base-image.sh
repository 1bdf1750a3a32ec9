#!/bin/bash
# Build FOLDER, a root file system that stands in for the python, postgres and caddy images where none can be pulled.
# It holds this machine's Debian release, conda-forge's Python and the wheels of requirements.lock.
# Needs root, debootstrap and micromamba.
# usage: base-image.sh FOLDER PYTHON (a Python with pip, of the version in .python-version)
set -euo pipefail
ROOT=$1 PYTHON=$2 CHECKOUT=$(dirname "$0")/../..
LOCK=$CHECKOUT/requirements.lock PREFIX=/opt/python$(<"$CHECKOUT/.python-version")
mkdir -p "$ROOT"; exec 9>"$ROOT.lock"; flock 9
if [ ! -d "$ROOT/wheels" ]; then
  . /etc/os-release
  mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' "Release: $VERSION_CODENAME" | sed -n 1p)
  unshare --mount --pid --fork debootstrap --variant=minbase \
    --include=ca-certificates,passwd,caddy,postgresql "$VERSION_CODENAME" "$ROOT" "$mirror"
  rm "$ROOT"/var/cache/apt/archives/*.deb
fi
if [ ! -d "$ROOT$PREFIX" ]; then
  micromamba create --quiet --yes --prefix "$ROOT$PREFIX" --relocate-prefix "$PREFIX" \
    --override-channels --channel conda-forge "python=${PREFIX#/opt/python}"
  chroot "$ROOT" "$PREFIX/bin/python" -m compileall -qq "$PREFIX/lib/${PREFIX#/opt/}" || true  # not every file compiles
fi
ln -sf "$PREFIX"/bin/{python,python3,"${PREFIX#/opt/}"} "$ROOT/usr/local/bin/"
if ! cmp -s "$LOCK" "$ROOT/wheels/lock"; then
  "$PYTHON" -m pip download --quiet --only-binary :all: --dest "$ROOT/wheels" -r "$LOCK"
  cp "$LOCK" "$ROOT/wheels/lock"
fi
