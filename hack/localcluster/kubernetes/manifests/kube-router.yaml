# NetworkPolicy enforcement. kube-router runs only its firewall controller.
# It filters only IPv4. With --enable-ipv6, version 2.1.0 cannot load its ip6tables rules and aborts the whole sync.
apiVersion: v1
kind: ServiceAccount
metadata: {name: kube-router, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: kube-router}
rules:
  - {apiGroups: [""], resources: [endpoints, namespaces, nodes, pods, services], verbs: [get, list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: kube-router}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: kube-router}
subjects:
  - {kind: ServiceAccount, name: kube-router, namespace: kube-system}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: kube-router, namespace: kube-system}
spec:
  selector: {matchLabels: {k8s-app: kube-router}}
  template:
    metadata: {labels: {k8s-app: kube-router}}
    spec:
      priorityClassName: system-node-critical
      serviceAccountName: kube-router
      hostNetwork: true
      tolerations: [{operator: Exists}]
      terminationGracePeriodSeconds: 1
      containers:
        - name: kube-router
          image: "@KUBE_ROUTER@"
          imagePullPolicy: Never
          args:
            - --run-firewall=true
            - --run-router=false
            - --run-service-proxy=false
            - --service-cluster-ip-range=@SERVICES@
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: KUBERNETES_SERVICE_HOST, value: "@API_ADDRESS@"}  # does not have to wait for kube-proxy
            - {name: KUBERNETES_SERVICE_PORT, value: "@API_PORT@"}
          resources: {requests: {cpu: 100m, memory: 40Mi}}
          readinessProbe: {httpGet: {path: /healthz, port: 20244}, periodSeconds: 2}
          securityContext: {privileged: true}
