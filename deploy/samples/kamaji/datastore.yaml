# An etcd for Kamaji, which creates a certificate, a user and a role for each of its control planes.
# Kamaji itself was not run with this sample. It requires Kamaji's CRDs and the namespace kamaji-system.
apiVersion: externaletcd.io/v1alpha1
kind: EtcdCluster
metadata:
  name: kamaji
  namespace: kamaji-system
spec:
  members: 3
  # Kamaji's roles have an effect only while authentication is enabled. The operator leaves its users alone.
  accessControl:
    enabled: true
  options:
    # Kamaji's API servers do not compact.
    autoCompaction: {mode: Periodic, retention: 10m}
---
apiVersion: kamaji.clastix.io/v1alpha1
kind: DataStore
metadata:
  name: external-etcd
spec:
  driver: etcd
  endpoints:
    - kamaji.kamaji-system.svc:2379
  tlsConfig:
    # Kamaji signs the certificates of its API servers with the client CA.
    certificateAuthority:
      certificate:
        secretReference: {namespace: kamaji-system, name: kamaji-client-ca, keyPath: tls.crt}
      privateKey:
        secretReference: {namespace: kamaji-system, name: kamaji-client-ca, keyPath: tls.key}
    # Creating users and roles requires the root certificate.
    clientCertificate:
      certificate:
        secretReference: {namespace: kamaji-system, name: kamaji-client, keyPath: tls.crt}
      privateKey:
        secretReference: {namespace: kamaji-system, name: kamaji-client, keyPath: tls.key}
