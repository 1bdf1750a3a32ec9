# A plane on PostgreSQL behind a proxy that terminates TLS.  Before the first start: docs/how-to/install.md
name: fleetwarden

services:
  plane:
    image: fleetwarden:dev
    build: {context: .., dockerfile: deploy/Containerfile}
    init: true                     # reaps orphaned processes
    restart: unless-stopped
    stop_grace_period: 60s
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    environment:
      FLEET_HOST: fleetwarden                  # stays the same when the container is recreated
      FLEET_HTTP_HOST: 0.0.0.0
      FLEET_HTTP_PROXY: 172.30.88.2            # only the proxy below is answered
      FLEET_PUBLIC_URL: https://${FLEET_NAME:-localhost}
      FLEET_STORE_URL_FILE: /run/secrets/store_url
      FLEET_ADMIN_TOKEN_FILE: /run/secrets/admin_token
    secrets: [store_url, admin_token]
    volumes:
      - ${FLEET_FOLDER:-./fleet}:/etc/fleetwarden:ro
      - state:/var/lib/fleetwarden
    networks: [inside]
    depends_on:
      store: {condition: service_healthy}

  store:
    image: postgres:17-trixie
    restart: unless-stopped
    environment:
      POSTGRES_USER: fleetwarden
      POSTGRES_DB: fleetwarden
      POSTGRES_PASSWORD_FILE: /run/secrets/store_password
    secrets: [store_password]
    volumes: ["store:/var/lib/postgresql/data"]
    networks: [inside]
    healthcheck:
      test: [CMD, pg_isready, -h, 127.0.0.1, -U, fleetwarden]
      interval: 5s
      timeout: 3s
      retries: 12

  proxy:
    image: caddy:2.11.9-alpine
    restart: unless-stopped
    cap_drop: [ALL]
    cap_add: [NET_BIND_SERVICE]
    security_opt: ["no-new-privileges:true"]
    ports: ["443:443"]
    environment: {FLEET_NAME: "${FLEET_NAME:-localhost}"}
    volumes:
      - ./Caddyfile:/etc/caddy/Caddyfile:ro
      - proxy:/data
    networks:
      inside: {ipv4_address: 172.30.88.2}
    depends_on: [plane]

networks:
  inside:
    ipam: {config: [{subnet: 172.30.88.0/24, ip_range: 172.30.88.128/25}]}   # keeps the proxy's address free

volumes: {state: {}, store: {}, proxy: {}}

secrets:
  store_url: {file: ./secrets/store_url}
  store_password: {file: ./secrets/store_password}
  admin_token: {file: ./secrets/admin_token}
