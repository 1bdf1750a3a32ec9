# The service of the release cases, in a container. On SIGTERM it stops listening and finishes its open requests.
if [ "$VERSION" = bad ]; then exit 1; fi
mkdir -p /tmp/www/cgi-bin
cd /tmp/www || exit
echo "$VERSION $(cat /proc/sys/kernel/random/uuid)" >index.html
cp index.html healthz
cat >cgi-bin/slow <<'END'
#!/bin/sh
sleep 5
printf 'Connection: close\r\nContent-Length: %s\r\n\r\n' "$(wc -c </tmp/www/index.html)"
cat /tmp/www/index.html
END
chmod +x cgi-bin/slow

httpd -f -p 8080 &
listener=$!
# httpd forks for each request.
trap 'kill $listener; while pidof httpd >/dev/null; do sleep 0.2; done; exit 0' TERM
wait $listener
