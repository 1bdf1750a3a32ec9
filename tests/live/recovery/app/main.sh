# The stand-in for every service of the trial. /trial is a folder of the host, shared by one arm's containers:
# faults are files in it, and each start, stop and job run adds a line to its journal.
export REPLICA=$SERVICE.$(hostname)
record() { echo "$1 $SERVICE" >>/trial/journal; }

if [ -n "$JOB" ]; then
    record run
    sleep 3
    test ! -e "/trial/failing.$SERVICE"
    exit
fi

trap 'if [ ! -e "/trial/hung.$REPLICA" ] && eval "$REQUIRES"; then record stop; else record repair; fi; exit 0' TERM
record start
rm -f "/trial/hung.$REPLICA"
if [ "$VERSION" = bad ] || [ -e "/trial/failing.$REPLICA" ]; then exit 1; fi
eval "$SETUP"
if [ -e "/trial/slow.$SERVICE" ]; then read -r START_S <"/trial/slow.$SERVICE"; fi
sleep "$START_S" &
wait $!
httpd -f -p "$PORT" -h /trial &
echo $! >/tmp/pid
wait $!
