apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "external-etcd-operator.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "external-etcd-operator.labels" . | nindent 4 }}
spec:
  # One replica is the leader. The standby takes over seconds after a shutdown, or when the Lease expires after a crash.
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      {{- include "external-etcd-operator.selectorLabels" . | nindent 6 }}
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      labels:
        {{- merge (include "external-etcd-operator.selectorLabels" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      annotations:
        {{- merge (dict "kubectl.kubernetes.io/default-container" "operator") .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      serviceAccountName: {{ include "external-etcd-operator.name" . }}
      automountServiceAccountToken: true
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      containers:
      - name: operator
        image: {{ include "external-etcd-operator.image" . | quote }}
        imagePullPolicy: {{ .Values.image.pullPolicy }}
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: LEASE_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        # Comma-separated namespaces to watch. If empty, the operator watches all namespaces.
        - name: WATCH_NAMESPACES
          {{- if eq (join "," .Values.watchNamespaces) .Release.Namespace }}
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
          {{- else }}
          value: {{ join "," .Values.watchNamespaces | quote }}
          {{- end }}
        {{- if include "external-etcd-operator.clusterResources" . }}
        - name: CLUSTER_RESOURCES
          value: "true"
        {{- end }}
        {{- with .Values.monitoring.prometheusNamespaces }}
        - name: METRICS_NAMESPACES
          value: {{ join "," . | quote }}
        {{- end }}
        {{- with .Values.imagePullSecrets }}
        - name: AGENT_PULL_SECRETS
          value: "{{ range $index, $secret := . }}{{ if $index }},{{ end }}{{ $secret.name }}{{ end }}"
        {{- end }}
        {{- with .Values.bindings.etcdNetworks }}
        - name: ETCD_NETWORKS
          value: {{ join "," . | quote }}
        {{- end }}
        {{- with .Values.bindings.kubeconfigNetworks }}
        - name: KUBECONFIG_NETWORKS
          value: {{ join "," . | quote }}
        {{- end }}
        - name: ROLLOUT_MODE
          value: {{ .Values.rollout.mode }}
        - name: ROLLOUT_MAX_CONCURRENT
          value: {{ .Values.rollout.maxConcurrent | int | quote }}
        - name: KUBE_API_QPS
          value: {{ .Values.kubeAPI.qps | int | quote }}
        - name: KUBE_API_BURST
          value: {{ .Values.kubeAPI.burst | int | quote }}
        {{- /* Server-side apply rejects two variables of one name. */}}
        {{- if not (contains "\"LEASE_DURATION_SECONDS\"" (toJson .Values.extraEnv)) }}
        - name: LEASE_DURATION_SECONDS
          value: {{ .Values.leaseDurationSeconds | int | quote }}
        {{- end }}
        - name: LOG_LEVEL
          value: {{ .Values.logLevel }}
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        ports:
        - name: http
          containerPort: 8080
        startupProbe:
          httpGet: {path: /healthz, port: http}
          periodSeconds: 1
          failureThreshold: 60
        livenessProbe:
          httpGet: {path: /healthz, port: http}
          periodSeconds: 10
          timeoutSeconds: 5
          # Allow one minute, as for startup: a replica that loses the Lease restarts within the same container.
          failureThreshold: 6
        readinessProbe:
          httpGet: {path: /readyz, port: http}
          periodSeconds: 5
          timeoutSeconds: 5
        resources:
          {{- toYaml .Values.resources | nindent 10 }}
        securityContext:
          {{- toYaml .Values.securityContext | nindent 10 }}
        terminationMessagePolicy: FallbackToLogsOnError
      {{- range $field := list "imagePullSecrets" "nodeSelector" "tolerations" "affinity" "priorityClassName" "topologySpreadConstraints" }}
      {{- with get $.Values $field }}
      {{- dict $field . | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
