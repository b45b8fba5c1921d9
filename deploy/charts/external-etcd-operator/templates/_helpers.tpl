{{/*
Object names do not depend on the release name. Two releases that watch the same namespace therefore need the same
Role, and Helm rejects the second release.
*/}}
{{- define "external-etcd-operator.name" -}}
external-etcd-operator
{{- end }}

{{/* The NetworkPolicies of an EtcdCluster admit the operator by this label. */}}
{{- define "external-etcd-operator.selectorLabels" -}}
app.kubernetes.io/name: external-etcd-operator
{{- end }}

{{- define "external-etcd-operator.labels" -}}
{{ include "external-etcd-operator.selectorLabels" . }}
app.kubernetes.io/part-of: external-etcd-operator
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
{{- end }}

{{/* "true" if a release with watchNamespaces gets a ClusterRole. Whoever installs the CRDs may create one. */}}
{{- define "external-etcd-operator.clusterResources" -}}
{{- $value := (.Values.rbac | default dict).clusterResources -}}
{{- if and .Values.watchNamespaces (kindIs "bool" $value | ternary $value .Values.crds.enabled) -}}
true
{{- end -}}
{{- end }}

{{- define "external-etcd-operator.image" -}}
{{- if .Values.image.digest -}}
{{ .Values.image.repository }}@{{ .Values.image.digest }}
{{- else -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}
{{- end }}

{{/*
A role and its binding to the operator's service account.
Arguments: root (the chart's context), name, rules (YAML text), and namespace (omitted for a ClusterRole).
*/}}
{{- define "external-etcd-operator.boundRole" -}}
{{- $kind := empty .namespace | ternary "ClusterRole" "Role" -}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata:
  name: {{ .name }}
  {{- with .namespace }}
  namespace: {{ quote . }}
  {{- end }}
  labels:
    {{- include "external-etcd-operator.labels" .root | nindent 4 }}
rules:
{{ trim .rules }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata:
  name: {{ .name }}
  {{- with .namespace }}
  namespace: {{ quote . }}
  {{- end }}
  labels:
    {{- include "external-etcd-operator.labels" .root | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ $kind }}
  name: {{ .name }}
subjects:
- kind: ServiceAccount
  name: {{ include "external-etcd-operator.name" .root }}
  namespace: {{ quote .root.Release.Namespace }}
{{- end }}
