# A database, a web process and two workers. Quark needs no port and no certificate: all that they know is the database's URL.
#   docker compose up --build
#   curl -X POST localhost:8000/ann
#   docker compose exec web quark status
# Before each deploy, check the waiting jobs against the new code:
#   docker compose build && docker compose run --rm worker quark jobs check /shop.py && docker compose up --detach
x-quark: &quark
  build: .
  environment:
    QUARK_STORAGE: postgresql://quark:quark@postgres/quark
  depends_on: [postgres]
  restart: unless-stopped

services:
  postgres:
    image: postgres:18
    # Only the containers of this file can reach the server.
    environment: {POSTGRES_USER: quark, POSTGRES_PASSWORD: quark}
    volumes: ["jobs:/var/lib/postgresql"]
    restart: unless-stopped

  web:
    <<: *quark
    command: [python, /web.py]
    stop_signal: SIGINT
    ports: ["127.0.0.1:8000:8000"]

  worker:
    <<: *quark
    command: [python, -m, quark, run, /shop.py]
    deploy: {replicas: 2}
    # At least your longest task or step, and 15 s. An idle worker stops at once.
    stop_grace_period: 3600s

volumes:
  jobs:
