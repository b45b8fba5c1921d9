# Previews the return of the deleted namespace "shop" from the store of the schedule "sample".
# No key is written until you set spec.confirm to the value of status.preview.id.
apiVersion: externaletcd.io/v1alpha1
kind: EtcdKeyRestore
metadata:
  name: sample-shop
spec:
  clusterRef:
    name: sample
  from:
    scheduleRef:
      name: sample
  keys:
    objects: [namespace/shop]
