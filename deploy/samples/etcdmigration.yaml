# Checks a running etcd, and moves its data into the empty EtcdCluster `sample` when you set spec.confirm.
apiVersion: externaletcd.io/v1alpha1
kind: EtcdMigration
metadata:
  name: sample
spec:
  source:
    # Address each member directly, and not through a Service or a load balancer.
    endpoints: [https://192.0.2.1:2379, https://192.0.2.2:2379, https://192.0.2.3:2379]
    # A Secret with ca.crt, tls.crt and tls.key.
    tlsRef: {name: old-etcd}
  clusterRef: {name: sample}
