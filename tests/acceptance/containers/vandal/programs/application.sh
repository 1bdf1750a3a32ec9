# Version 1 serves, and writes once more as it stops. Version 2 damages everything that it can reach, and fails.
. /programs/common.sh

serve() { echo "$VERSION" >/dev/shm/index.html; httpd -p 8080 -h /dev/shm; }

save() {
  while IFS='|' read -r place file; do test -z "$file" || write application "$place" "$file"; done </settings/mounts
  exit 0
}

if test "$VERSION" = 1; then
  trap save TERM
  connect
  serve
  sleep 99999 & wait $!
fi

trap 'exit 0' TERM
tell release
while IFS='|' read -r place _; do damage "$place" "$place"; done </settings/mounts
while read -r host port _; do request "$host" "$port" damage; done </settings/servers
if test -n "$SERVES_FIRST"; then
  serve
  sleep 3 & wait $!
  while IFS='|' read -r place _; do test -f "$place" || write release "$place" "$place/late"; done </settings/mounts
fi
echo "the migration has failed"
exit 3
