# The store that several hosts share, with TLS and a password.  Manual: docs/how-to/several-hosts.md
name: fleetwarden-store

services:
  postgres:
    container_name: fleetwarden-store
    image: postgres:17-trixie
    environment:
      POSTGRES_USER: fleetwarden
      POSTGRES_DB: fleetwarden
      POSTGRES_PASSWORD_FILE: /run/secrets/store_password
    secrets: [store_password]
    security_opt: [label=disable]               # SELinux denies a confined container the password file
    ports: ["5432:5432"]
    volumes:
      - data:/var/lib/postgresql/data
      - tls:/tls
    # Make a certificate at the first start, and accept no remote connection without TLS.
    entrypoint: [sh, -ec]
    command:
      - |
        cd /tls
        [ -s server.crt ] || openssl req -x509 -newkey rsa:3072 -nodes -days 36500 -subj /CN=fleetwarden-store \
          -keyout server.key -out server.crt
        printf '%s\n' 'local all all trust' 'hostssl all all all scram-sha-256' >hba.conf
        chown -R postgres: . && chmod 600 server.key
        exec docker-entrypoint.sh postgres -c ssl=on -c ssl_cert_file=/tls/server.crt -c ssl_key_file=/tls/server.key \
          -c hba_file=/tls/hba.conf
    healthcheck:
      test: [CMD, pg_isready, -h, 127.0.0.1, -U, fleetwarden]
      interval: 5s
      timeout: 3s
      retries: 12
    restart: unless-stopped
    labels: {fleetwarden.protected: "true"}     # no plane restarts or updates its own store

secrets:
  store_password: {file: ./secrets/store_password}

volumes: {data: {}, tls: {}}
