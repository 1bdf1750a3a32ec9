# The witness is a pipe to the test. It is in a read-only mount, so no restore can rewind what it was told.
tell() { echo "$SEED|$1|$2|$3|$4" >/programs/witness; }

# write AUTHOR PLACE FILE: append a new marker, and acknowledge it.
write() {
  read -r marker </proc/sys/kernel/random/uuid
  echo "$marker" >>"$3" && tell "$1" "$2" "${3##*/}" "$marker"
}

# damage PLACE PATH: overwrite or delete the application's files. An overwritten file keeps its size and time.
damage() {
  find "$2" -type f ! -name 'neighbour*' ! -name late ! -name ballast ! -name PG_VERSION | while read -r file; do
    case $file in
      */settings.ini) rm "$file" ;;
      *) touch -r "$file" /dev/shm/time; tr 0-9- x <"$file" 1<>"$file"; touch -r /dev/shm/time "$file" ;;
    esac
  done
  test -f "$2" || echo migrated >"$2/schema"
  tell damage "$1"
}

# Keep a connection open to each server that only a configuration file names.
connect() {
  while read -r host port link; do
    test "$link" != file || while :; do nc "$host" "$port" -e sh -c 'echo hold; cat >/dev/null'; sleep 1; done &
  done </settings/servers 2>/dev/null
}

# request HOST PORT LINE
request() { for _ in 1 2 3; do echo "$3" | nc -w 5 "$1" "$2" | grep -q done && return; sleep 1; done; }
