# A snapshot of the EtcdCluster "sample", now, onto a volume.
# Take storage that outlives the members' nodes: a backup on a local disk is lost with that node.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 20Gi
---
apiVersion: externaletcd.io/v1alpha1
kind: EtcdBackup
metadata:
  name: sample-on-a-volume
spec:
  clusterRef:
    name: sample
  store:
    volume:
      claimName: backups
