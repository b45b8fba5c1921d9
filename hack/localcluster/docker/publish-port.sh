#!/bin/sh
# Replaces docker-proxy. It listens in the host's network namespace and connects in the engine's.
set -eu
while [ $# -gt 0 ]; do
  case $1 in
    -host-port) host_port=$2 ;;
    -container-ip) address=$2 ;;
    -container-port) port=$2 ;;
  esac
  shift
done
echo 0 >&3 # dockerd waits for this status.
exec nsenter --net=/run/host-network socat "TCP4-LISTEN:$host_port,bind=127.0.0.1,reuseaddr,fork,nodelay" \
  "EXEC:nsenter --net=/run/engine-network socat STDIO TCP4\\:$address\\:$port\\,nodelay,nofork" 3>&-
