# Heals and updates the labelled containers of this host.  Manual: docs/how-to/run-one-container.md
name: fleetwarden-host

services:
  fleetwarden:
    container_name: fleetwarden
    image: fleetwarden:dev
    build: {context: ., dockerfile: deploy/Containerfile}
    command: [up, --from, docker]
    environment:
      FLEET_AUTO: ""               # heal,update,scale: what runs unasked
      FLEET_NOTIFY: ""             # ntfy://HOST/TOPIC, or a notification URL of Watchtower
      FLEET_PUBLIC_URL: ""         # https://THIS-HOST:8800, for the links in messages
      FLEET_HOST: fleetwarden      # this host's name, unique among your hosts; do not change it after the first start
      FLEET_STORE_URL: ""          # for several hosts: docs/how-to/several-hosts.md
      FLEET_HTTP_HOST: 0.0.0.0
      FLEET_HTTP_TLS_SELF_SIGNED: "true"
      DOCKER_CONFIG: /logins
      DOCKER_HOST: unix:///var/run/docker.sock     # the mounted socket, whatever context the logins name
    volumes:
      - /srv:/srv                  # the folder of your Compose projects, at the same path
      # - ~/.docker:/logins:ro     # the logins of private registries
      - ${DOCKER_SOCKET:-/var/run/docker.sock}:/run/docker.sock     # this is root on the host
      - state:/var/lib/fleetwarden
    network_mode: host             # it reaches every container, and the registries that the engine reaches
    userns_mode: host              # under userns-remap, the host's network and the socket need it
    user: "0:0"
    cap_drop: [ALL]
    cap_add: [DAC_OVERRIDE, CHOWN] # to read your Compose and env files, and to write new version tags into them
    security_opt:
      - no-new-privileges:true
      - label=disable              # SELinux denies a confined container the socket and your Compose files
    read_only: true
    tmpfs: [/tmp]
    init: true
    restart: unless-stopped
    stop_grace_period: 60s
    labels: {fleetwarden.protected: "true"}

volumes: {state: {}}
