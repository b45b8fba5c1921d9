# Configures the API servers of a separate kubeadm cluster to use the EtcdCluster "sample".
# Expose the EtcdCluster with spec.proxy.service.type: NodePort (see docs/content/how-to/external-etcd.md),
# and create the Secret:
#   kubectl create secret generic sample-admin --from-file=kubeconfig=admin.conf
apiVersion: externaletcd.io/v1alpha1
kind: ApiServerBinding
metadata:
  name: sample-kubeadm
spec:
  clusterRef:
    name: sample
  target:
    kubeadm:
      kubeconfigRef:
        name: sample-admin
