# What kwok simulates. Each object reaches its final state in one write, to save CPU time.
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata: {name: node-ready}
spec:
  resourceRef: {apiGroup: v1, kind: Node}
  selector:
    matchExpressions:
      - {key: .status.conditions, operator: DoesNotExist}
  next:
    statusTemplate: |
      conditions:
        - {type: Ready, status: "True", lastTransitionTime: {{ Now | Quote }} }
---
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata: {name: pod-ready}
spec:
  resourceRef: {apiGroup: v1, kind: Pod}
  selector:
    matchExpressions:
      - {key: .status.phase, operator: In, values: [Pending]}
  next:
    statusTemplate: |
      {{ $now := Now | Quote }}
      {{ $ip := index (PodIPsWith .spec.nodeName false .metadata.uid .metadata.name .metadata.namespace) 0 | Quote }}
      phase: Running
      startTime: {{ $now }}
      podIP: {{ $ip }}
      podIPs: [{ip: {{ $ip }} }]
      conditions:
        - {type: PodReadyToStartContainers, status: "True", lastTransitionTime: {{ $now }} }
        - {type: Initialized, status: "True", lastTransitionTime: {{ $now }} }
        - {type: ContainersReady, status: "True", lastTransitionTime: {{ $now }} }
        - {type: Ready, status: "True", lastTransitionTime: {{ $now }} }
      containerStatuses:
      {{ range .spec.containers }}
        - name: {{ .name | Quote }}
          image: {{ .image | Quote }}
          started: true
          ready: true
          restartCount: 0
          state: {running: {startedAt: {{ $now }} }}
      {{ end }}
---
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata: {name: pod-deleted}
spec:
  resourceRef: {apiGroup: v1, kind: Pod}
  selector:
    matchExpressions:
      - {key: .metadata.deletionTimestamp, operator: Exists}
  next: {delete: true}
---
# kube-controller-manager binds the claim to this volume.
apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata: {name: volume-provisioned}
spec:
  resourceRef: {apiGroup: v1, kind: PersistentVolumeClaim}
  selector:
    matchExpressions:
      - {key: .spec.storageClassName, operator: In, values: [simulated]}
      - {key: .spec.volumeName, operator: DoesNotExist}
  steps:
    - apply:
        template: |
          apiVersion: v1
          kind: PersistentVolume
          metadata: {name: "pvc-{{ .metadata.uid }}"}
          spec:
            storageClassName: simulated
            accessModes: [ReadWriteOnce]
            capacity: {storage: {{ .spec.resources.requests.storage | Quote }} }
            hostPath: {path: /simulated}
            claimRef:
              namespace: {{ .metadata.namespace | Quote }}
              name: {{ .metadata.name | Quote }}
              uid: {{ .metadata.uid | Quote }}
