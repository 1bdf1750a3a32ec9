# A stand-in for a database server. It takes one request on each connection, and writes once more as it stops.
. /programs/common.sh
cd "$FOLDER" || exit

if test "$1" = answer; then
  read -r verb
  case $verb in
    damage) damage "$PLACE" . ;;
    write) write neighbour "$PLACE" neighbour-rows ;;
    hold) cat >/dev/null ;;
  esac
  echo done
  exit
fi

trap 'write application "$PLACE" table; exit 0' TERM
nc -ll -p "$PORT" -e sh /programs/server.sh answer & wait $!
