{{- if .Values.crds.enabled }}
# Grant access to the operator's resources through the built-in user-facing roles.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "external-etcd-operator.name" . }}-view
  labels:
    {{- include "external-etcd-operator.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
- apiGroups: [externaletcd.io]
  resources:
  - etcdclusters
  - etcdclusters/status
  - etcdclusters/scale
  - etcdbackups
  - etcdbackups/status
  - etcdbackupschedules
  - etcdbackupschedules/status
  - etcdrestores
  - etcdrestores/status
  - etcdkeyrestores
  - etcdkeyrestores/status
  - apiserverbindings
  - apiserverbindings/status
  - etcdmigrations
  - etcdmigrations/status
  - unmanagedetcds
  - unmanagedetcds/status
  verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "external-etcd-operator.name" . }}-edit
  labels:
    {{- include "external-etcd-operator.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
rules:
- apiGroups: [externaletcd.io]
  resources:
  - etcdclusters
  - etcdclusters/scale
  - etcdbackups
  - etcdbackupschedules
  - etcdrestores
  - etcdkeyrestores
  - apiserverbindings
  - etcdmigrations
  - unmanagedetcds
  verbs: [create, update, patch, delete, deletecollection]
{{- end }}
