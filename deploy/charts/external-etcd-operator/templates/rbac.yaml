{{- $name := include "external-etcd-operator.name" . }}
{{- $ownRules := .Files.Get "files/rbac/own-namespace.yaml" }}
{{- $watchedRules := .Files.Get "files/rbac/watched-namespace.yaml" }}
{{- $clusterRules := .Files.Get "files/rbac/cluster.yaml" }}
{{ include "external-etcd-operator.boundRole" (dict "root" . "name" (print $name "-runtime") "namespace" .Release.Namespace "rules" $ownRules) }}

{{- if .Values.watchNamespaces }}
{{- range .Values.watchNamespaces }}
{{ include "external-etcd-operator.boundRole" (dict "root" $ "name" $name "namespace" . "rules" $watchedRules) }}
{{- end }}
{{- if include "external-etcd-operator.clusterResources" . }}
{{ include "external-etcd-operator.boundRole" (dict "root" . "name" (print $name ":" .Release.Namespace) "rules" $clusterRules) }}
{{- end }}
{{- else }}
{{ include "external-etcd-operator.boundRole" (dict "root" . "name" $name "rules" (print $watchedRules $clusterRules)) }}
{{- end }}
