# Installs an operator that watches its own namespace. The namespace and the CRDs in crds/ must exist.
# Generated from the Helm chart by hack/generate; edit the chart instead.
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: external-etcd-operator
  namespace: external-etcd-operator
  labels:
    app.kubernetes.io/name: external-etcd-operator
    app.kubernetes.io/part-of: external-etcd-operator
    app.kubernetes.io/instance: external-etcd-operator
    app.kubernetes.io/version: 0.3.0
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: external-etcd-operator
  policyTypes:
  - Ingress
  - Egress
  ingress:
  - ports:
    - protocol: TCP
      port: 8080
  egress:
  - {}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: external-etcd-operator
  namespace: external-etcd-operator
  labels:
    app.kubernetes.io/name: external-etcd-operator
    app.kubernetes.io/part-of: external-etcd-operator
    app.kubernetes.io/instance: external-etcd-operator
    app.kubernetes.io/version: 0.3.0
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: external-etcd-operator
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: external-etcd-operator
  namespace: external-etcd-operator
  labels:
    app.kubernetes.io/name: external-etcd-operator
    app.kubernetes.io/part-of: external-etcd-operator
    app.kubernetes.io/instance: external-etcd-operator
    app.kubernetes.io/version: 0.3.0
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: external-etcd-operator-runtime
  namespace: external-etcd-operator
  labels:
    app.kubernetes.io/name: external-etcd-operator
    app.kubernetes.io/part-of: external-etcd-operator
    app.kubernetes.io/instance: external-etcd-operator
    app.kubernetes.io/version: 0.3.0
rules:
- apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  verbs:
  - create
- apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  resourceNames:
  - external-etcd-operator
  verbs:
  - get
  - patch
  - update
- apiGroups:
  - ''
  resources:
  - pods
  verbs:
  - get
- apiGroups:
  - ''
  resources:
  - secrets
  verbs:
  - get
  - create
  - patch
  - delete
- apiGroups:
  - ''
  resources:
  - configmaps
  verbs:
  - list
  - create
- apiGroups:
  - ''
  resources:
  - configmaps
  resourceNames:
  - kube-root-ca.crt
  verbs:
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: external-etcd-operator
  namespace: external-etcd-operator
  labels:
    app.kubernetes.io/name: external-etcd-operator
    app.kubernetes.io/part-of: external-etcd-operator
    app.kubernetes.io/instance: external-etcd-operator
    app.kubernetes.io/version: 0.3.0
rules:
- apiGroups:
  - externaletcd.io
  resources:
  - etcdclusters
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - externaletcd.io
  resources:
  - etcdclusters
  verbs:
  - patch
- apiGroups:
  - externaletcd.io
  resources:
  - etcdbackupschedules
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - externaletcd.io
  resources:
  - unmanagedetcds
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - externaletcd.io
  resources:
  - etcdkeyrestores
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - externaletcd.io
  resources:
  - etcdrestores
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - externaletcd.io
  resources:
  - etcdmigrations
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - ''
  resources:
  - namespaces
  verbs:
  - get
- apiGroups:
  - externaletcd.io
  resources:
  - apiserverbindings
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - externaletcd.io
  resources:
  - etcdbackups
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - externaletcd.io
  resources:
  - etcdbackups/status
  verbs:
  - patch
- apiGroups:
  - batch
  resources:
  - jobs
  verbs:
  - get
  - list
  - watch
  - create
  - delete
- apiGroups:
  - externaletcd.io
  resources:
  - etcdclusters/status
  - etcdbackupschedules/status
  - etcdrestores/status
  - etcdkeyrestores/status
  - apiserverbindings/status
  - etcdmigrations/status
  - unmanagedetcds/status
  verbs:
  - patch
- apiGroups:
  - externaletcd.io
  resources:
  - etcdclusters/finalizers
  verbs:
  - update
- apiGroups:
  - ''
  resources:
  - pods
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - apps
  resources:
  - statefulsets
  - deployments
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - apps
  resources:
  - replicasets
  - controllerrevisions
  verbs:
  - list
- apiGroups:
  - ''
  resources:
  - configmaps
  - secrets
  - services
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ''
  resources:
  - persistentvolumeclaims
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - policy
  resources:
  - poddisruptionbudgets
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - networking.k8s.io
  resources:
  - networkpolicies
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - cert-manager.io
  resources:
  - certificaterequests
  verbs:
  - list
  - create
  - delete
- apiGroups:
  - ''
  resources:
  - limitranges
  - resourcequotas
  verbs:
  - list
- apiGroups:
  - ''
  resources:
  - events
  verbs:
  - list
  - create
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: external-etcd-operator-runtime
  namespace: external-etcd-operator
  labels:
    app.kubernetes.io/name: external-etcd-operator
    app.kubernetes.io/part-of: external-etcd-operator
    app.kubernetes.io/instance: external-etcd-operator
    app.kubernetes.io/version: 0.3.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: external-etcd-operator-runtime
subjects:
- kind: ServiceAccount
  name: external-etcd-operator
  namespace: external-etcd-operator
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: external-etcd-operator
  namespace: external-etcd-operator
  labels:
    app.kubernetes.io/name: external-etcd-operator
    app.kubernetes.io/part-of: external-etcd-operator
    app.kubernetes.io/instance: external-etcd-operator
    app.kubernetes.io/version: 0.3.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: external-etcd-operator
subjects:
- kind: ServiceAccount
  name: external-etcd-operator
  namespace: external-etcd-operator
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: external-etcd-operator
  namespace: external-etcd-operator
  labels:
    app.kubernetes.io/name: external-etcd-operator
    app.kubernetes.io/part-of: external-etcd-operator
    app.kubernetes.io/instance: external-etcd-operator
    app.kubernetes.io/version: 0.3.0
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: external-etcd-operator
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: external-etcd-operator
      annotations:
        kubectl.kubernetes.io/default-container: operator
    spec:
      serviceAccountName: external-etcd-operator
      automountServiceAccountToken: true
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
      - name: operator
        image: external-etcd-operator:0.3.0
        imagePullPolicy: IfNotPresent
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: LEASE_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: WATCH_NAMESPACES
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: ROLLOUT_MODE
          value: Automatic
        - name: ROLLOUT_MAX_CONCURRENT
          value: '1'
        - name: KUBE_API_QPS
          value: '100'
        - name: KUBE_API_BURST
          value: '200'
        - name: LEASE_DURATION_SECONDS
          value: '30'
        - name: LOG_LEVEL
          value: info
        ports:
        - name: http
          containerPort: 8080
        startupProbe:
          httpGet:
            path: /healthz
            port: http
          periodSeconds: 1
          failureThreshold: 60
        livenessProbe:
          httpGet:
            path: /healthz
            port: http
          periodSeconds: 10
          timeoutSeconds: 5
          failureThreshold: 6
        readinessProbe:
          httpGet:
            path: /readyz
            port: http
          periodSeconds: 5
          timeoutSeconds: 5
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 50m
            memory: 128Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/name: external-etcd-operator
        matchLabelKeys:
        - pod-template-hash
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
