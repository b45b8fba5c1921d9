apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "external-etcd-operator.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "external-etcd-operator.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  # An unhealthy replica must not block a node drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "external-etcd-operator.selectorLabels" . | nindent 6 }}
