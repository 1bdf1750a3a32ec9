# A plane that heals the containers of this host.  Before the first start: docs/how-to/install.md
name: fleetwarden-heal

x-hardened: &hardened
  init: true
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  labels: {fleetwarden.protected: "true"}

services:
  plane:
    <<: *hardened
    image: fleetwarden:dev
    stop_grace_period: 60s
    tmpfs: [/tmp]
    environment:
      FLEET_HOST: fleetwarden
      DOCKER_HOST: tcp://socket-proxy:2375
    volumes:
      - ${FLEET_FOLDER:-./fleet}:/etc/fleetwarden:ro
      - state:/var/lib/fleetwarden
    networks: [default, engine]
    depends_on: [socket-proxy]

  socket-proxy:
    <<: *hardened
    image: caddy:2.11.9-alpine
    cap_add: [NET_BIND_SERVICE]    # the image's binary does not start without it
    security_opt: ["no-new-privileges:true", label=disable]     # SELinux denies a confined container the socket
    userns_mode: host              # under userns-remap, only the host's root may open the socket
    tmpfs: [/config, /data]
    volumes:
      - ./${FLEET_PROXY_RULES:-socket-proxy.Caddyfile}:/etc/caddy/Caddyfile:ro
      - ${DOCKER_SOCKET:-/var/run/docker.sock}:/run/engine.sock
    networks: [engine]

networks:
  engine: {internal: true}         # the proxy has no authentication: attach nothing else

volumes: {state: {}}
