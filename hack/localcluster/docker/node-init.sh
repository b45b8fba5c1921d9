#!/bin/bash
# The entry point of the stand-in for kind's node image. It supports clusters with one node.
set -euo pipefail
mount --make-rshared /
tr -d - </proc/sys/kernel/random/uuid >/etc/machine-id

# The kubelet would change these parameters for the whole host.
for name in $(find /kind/sysctl -type f -printf '%P\n'); do
  [ ! -e "/proc/sys/$name" ] || mount --bind "/kind/sysctl/$name" "/proc/sys/$name"
done

# In cgroup v2, a cgroup that has processes cannot delegate controllers.
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
  mkdir -p /sys/fs/cgroup/init
  echo 0 >/sys/fs/cgroup/init/cgroup.procs
  sed 's/[^ ]*/+&/g' /sys/fs/cgroup/cgroup.controllers >/sys/fs/cgroup/cgroup.subtree_control
fi

# Docker resolves the names of other nodes on a loopback address, which pods cannot reach.
address=$(ip -4 -brief address show eth0 | grep -oE '([0-9]+\.){3}[0-9]+')
printf '.:53 {\n bind %s\n forward . 127.0.0.11\n}\n' "$address" >/run/Corefile
coredns -conf /run/Corefile &>/var/log/coredns.log &
echo "nameserver $address" >/etc/resolv.conf

# kind waits at most 30 seconds for this line, whatever the cgroup version. kubeadm then waits for the kubelet.
containerd &>/var/log/containerd.log &
ctr --connect-timeout=20s version >/dev/null
echo "detected cgroup v1"

export CONTAINERD_NAMESPACE=k8s.io
for archive in /kind/images/*.tar; do
  ctr images import --local "$archive"
done
# kubeadm requests other versions of etcd and CoreDNS than the stand-ins have.
for wanted in $(kubeadm config images list --kubernetes-version "$(cat /kind/version)" | grep -E 'etcd|coredns'); do
  ctr images tag "$(ctr images list --quiet | grep -m1 "^${wanted%:*}:")" "$wanted" || true
done

until [ -e /var/lib/kubelet/config.yaml ] && [ -e /var/lib/kubelet/kubeadm-flags.env ]; do sleep 0.2; done
while true; do
  source /var/lib/kubelet/kubeadm-flags.env
  kubelet --config=/var/lib/kubelet/config.yaml --kubeconfig=/etc/kubernetes/kubelet.conf \
    --cgroup-driver=cgroupfs --cgroup-root=/ $KUBELET_KUBEADM_ARGS &>>/var/log/kubelet.log || sleep 1
done
