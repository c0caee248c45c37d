# Three silos on one machine, with PostgreSQL for their membership and the states of their actors. Use it with
#   docker compose up --build
# The cluster's status page is at http://localhost:9464.
services:
  postgres:
    image: postgres:18
    # Only the containers of this file can reach the server.
    environment: {POSTGRES_USER: quark, POSTGRES_PASSWORD: quark}
    volumes: ["states:/var/lib/postgresql"]
    restart: unless-stopped

  silo:
    build: .
    deploy: {replicas: 3}
    # The host name of each container is unique.
    entrypoint: ["sh", "-c", "QUARK_SILO_ID=silo-$$(hostname) QUARK_ADVERTISE=$$(hostname -i):4000 exec python -m quark run /service.py"]
    environment:
      QUARK_MEMBERSHIP: postgresql://quark:quark@postgres/quark
      QUARK_STORAGE: postgresql://quark:quark@postgres/quark
      QUARK_LISTEN: 0.0.0.0:4000
      QUARK_HTTP: 0.0.0.0:9464
      # More than half of the silos, so that none serves before it sees the others.
      QUARK_MIN_SILOS: "2"
      # These containers have a private network. Silos on several machines need certificates; see SECURITY.md.
      QUARK_ALLOW_PLAINTEXT: "true"
    depends_on: [postgres]
    # Each silo gets one of these ports.
    ports: ["127.0.0.1:9464-9466:9464"]
    # More than the 10 s for which a silo waits for its handlers and actors.
    stop_grace_period: 20s
    restart: unless-stopped

volumes:
  states:
