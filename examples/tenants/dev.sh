#!/bin/sh
# Creates the tables, and runs a worker and the web server until Ctrl-C. Arguments go to uvicorn.
set -e
python models.py
quark run tasks --reload &
worker=$!
trap 'kill $worker; wait $worker' EXIT
trap exit INT TERM
uvicorn app:app "$@"
