apiVersion: v2
name: external-etcd-operator
description: Runs external etcd clusters on Kubernetes and configures kube-apiservers to use them
type: application
version: 0.3.0
appVersion: 0.3.0
kubeVersion: ">=1.31.0-0"
keywords: [etcd, operator, control-plane, backup, point-in-time-recovery]
# hack/release adds the links to the source repository and the list of CRDs.
annotations:
  artifacthub.io/category: database
  artifacthub.io/license: Apache-2.0
  artifacthub.io/operator: "true"
  artifacthub.io/operatorCapabilities: Full Lifecycle
