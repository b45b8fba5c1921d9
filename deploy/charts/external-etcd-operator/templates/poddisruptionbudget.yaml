{{- range include "external-etcd-operator.shardNames" . | splitList " " }}
{{- $shard := dict "root" $ "name" . }}
{{- with $ }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "external-etcd-operator.shardObjectName" $shard }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "external-etcd-operator.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  # An unhealthy replica must not block a node drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "external-etcd-operator.shardLabels" $shard | nindent 6 }}
{{- end }}
{{- end }}
