#!/bin/bash
# Build FOLDER, a root file system that stands in for the python, postgres and caddy images where none can be pulled.
# It holds this machine's Debian release and the wheels of requirements.lock. Needs root and debootstrap.
# usage: base-image.sh FOLDER PYTHON (any Python with pip)
set -euo pipefail
ROOT=$1 PYTHON=$2 LOCK=$(dirname "$0")/../../requirements.lock
mkdir -p "$ROOT"; exec 9>"$ROOT.lock"; flock 9
if [ ! -d "$ROOT/wheels" ]; then
  . /etc/os-release
  mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' "Release: $VERSION_CODENAME" | sed -n 1p)
  unshare --mount --pid --fork debootstrap --variant=minbase \
    --include=python3-venv,python-is-python3,passwd,caddy,postgresql "$VERSION_CODENAME" "$ROOT" "$mirror"
  rm "$ROOT"/var/cache/apt/archives/*.deb
fi
if ! cmp -s "$LOCK" "$ROOT/wheels/lock"; then
  "$PYTHON" -m pip --python /usr/bin/python3 download --quiet --only-binary :all: --dest "$ROOT/wheels" -r "$LOCK"
  cp "$LOCK" "$ROOT/wheels/lock"
fi
