# Another application. It keeps writing to its folders and servers.
. /programs/common.sh
trap 'exit 0' TERM
connect
while :; do
  while IFS='|' read -r place file; do write neighbour "$place" "$file"; done </settings/mounts
  while read -r host port _; do request "$host" "$port" write; done </settings/servers
  sleep 2 & wait $!
done
