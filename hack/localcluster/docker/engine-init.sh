#!/bin/sh
# Start the package index and the Docker engine: engine-init.sh FOLDER INDEX_FOLDER INDEX_PORT PYTHON
# This script is PID 1 in new mount and PID namespaces. It starts in the host's network namespace.
set -eu
mount -t tmpfs engine /run
touch /run/host-network /run/engine-network
mount --bind /proc/self/ns/net /run/host-network
unshare --net=/run/engine-network ip link set lo up

nsenter --net=/run/engine-network "$4" -m http.server --directory "$2" "$3" &
nsenter --net=/run/engine-network dockerd --config-file "$1/daemon.json"
