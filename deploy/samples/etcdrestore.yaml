# Restores the latest data of a schedule into the existing EtcdCluster "sample".
# The current data is backed up first, and is retained on the volumes for a rollback.
apiVersion: externaletcd.io/v1alpha1
kind: EtcdRestore
metadata:
  name: sample-back
spec:
  clusterRef:
    name: sample
  from:
    scheduleRef:
      name: sample
