{{- /*
A CEL list with the value at a path of the spec, if the request sets or changes it, and otherwise an empty list. Checking
only changes lets a user edit other fields of an object that an administrator customized.
Arguments: the variable (spec or cluster), and the path.
*/}}
{{- define "external-etcd-operator.changed" -}}
{{- $path := splitList "." (last .) | join ".?" -}}
{{- $new := printf "variables.%s.?%s" (first .) $path -}}
{{- $old := printf "variables.old%s.?%s" (first . | title) $path -}}
({{ $new }} == {{ $old }} ? [] : [?{{ $new }}])
{{- end }}

{{- if .Values.admissionPolicy.enabled }}
{{- $policy := .Values.admissionPolicy }}
{{- $changed := "external-etcd-operator.changed" }}
{{- $operator := include "external-etcd-operator.name" . }}
{{- $name := print $operator "." .Release.Namespace }}
{{- $etcdImage := .Values.defaultImages.etcdRepository | default "gcr.io/etcd-development/etcd" }}
{{- $proxyImage := .Values.defaultImages.haproxy | default "docker.io/library/haproxy:3.0" }}
{{- /* An authorization check uses a third of the cost limit of one expression, so each Secret has its own validation. */}}
{{- $maxSecrets := 8 }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "external-etcd-operator.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [externaletcd.io]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      resources:
      - etcdclusters
      - etcdbackups
      - etcdbackupschedules
      - etcdrestores
      - etcdkeyrestores
      - apiserverbindings
      - etcdmigrations
      - unmanagedetcds
  matchConditions:
  # The operator copies settings only from objects that this policy has checked.
  - name: not-the-operator
    expression: request.userInfo.username != 'system:serviceaccount:{{ .Release.Namespace }}:{{ $operator }}'
  - name: not-exempt
    expression: "!authorizer.requestResource.check('bypass-policy').allowed()"
  variables:
  - name: kind
    expression: request.kind.kind
  - name: spec
    expression: dyn(object).?spec.orValue({})
  - name: oldSpec
    expression: "oldObject == null ? dyn({}) : dyn(oldObject).?spec.orValue({})"
  - name: cluster
    expression: "variables.kind == 'EtcdCluster' ? variables.spec : dyn({})"
  - name: oldCluster
    expression: "variables.kind == 'EtcdCluster' ? variables.oldSpec : dyn({})"
  - name: templates
    expression: >-
      {{ include $changed (list "cluster" "podTemplate") }}
      + {{ include $changed (list "cluster" "proxy.podTemplate") }}
      + {{ include $changed (list "spec" "helpers.podTemplate") }}
      + {{ include $changed (list "spec" "kubeadm.helpers.podTemplate") }}
  - name: sources
    expression: >-
      {{ include $changed (list "spec" "from") }}
      + {{ include $changed (list "cluster" "bootstrap.from") }}
  # A changed store is checked in full, because a new endpoint would receive the existing credentials. Any other change
  # of a source is checked too, because those credentials would read other data.
  - name: stores
    expression: >-
      {{ include $changed (list "spec" "store") }}
      + variables.sources.map(source, source.?store.orValue({}))
  - name: backends
    expression: variables.stores.map(store, store.?s3.or(store.?gcs).or(store.?azure).orValue({}))
  # A change of the backup to bootstrap from is checked too, because the existing private keys would decrypt it.
  - name: encryption
    expression: >-
      {{ include $changed (list "spec" "encryption") }}
      + {{ include $changed (list "spec" "decryption") }}
      + {{ include $changed (list "cluster" "bootstrap") }}.map(bootstrap, bootstrap.?decryption.orValue({}))
  - name: tls
    expression: >-
      {{ include $changed (list "cluster" "tls.peer") }}
      + {{ include $changed (list "cluster" "tls.client") }}
  # A change of the target is not possible, so this applies only to a new ApiServerBinding.
  - name: targets
    expression: >-
      {{ include $changed (list "spec" "target") }}
  # Many fields of a kubeadm binding change what its agents do as root on the control plane nodes.
  - name: kubeadmTargets
    expression: >-
      variables.spec.?target.?kubeadm.hasValue() && variables.spec != variables.oldSpec
      ? [variables.spec.target.kubeadm] : []
  # Any change of a migration is checked in full. A new endpoint would receive the existing credentials, and
  # spec.confirm uses them to stop the source and to reconfigure the control plane.
  - name: migrations
    expression: "variables.kind == 'EtcdMigration' && variables.spec != variables.oldSpec ? [variables.spec] : []"
  # The same applies to an UnmanagedEtcd, where spec.allowUndelete lets the credentials write.
  - name: connections
    expression: >-
      variables.migrations.map(spec, spec.source)
      + (variables.kind == 'UnmanagedEtcd' && variables.spec != variables.oldSpec ? [variables.spec] : [])
  - name: podFields
    expression: >-
      variables.templates.map(template, template.?spec.orValue({}).filter(field,
      !(field in {{ concat $policy.podFields (list "imagePullSecrets" "serviceAccountName") | toJson }})))
      .filter(fields, size(fields) > 0)
  - name: metadata
    expression: >-
      variables.templates.map(template, template.?metadata.orValue({}))
      + {{ include $changed (list "cluster" "objectMetadata.common") }}
      + {{ include $changed (list "cluster" "objectMetadata.persistentVolumeClaims") }}
      + {{ include $changed (list "cluster" "objectMetadata.secrets") }}
  {{- range $field := list "labels" "annotations" }}
  - name: {{ $field }}
    expression: >-
      variables.metadata
      .map(metadata, metadata.?{{ $field }}.orValue({}).filter(key, !(key in {{ get $policy $field | toJson }})))
      .filter(keys, size(keys) > 0)
  {{- end }}
  - name: images
    expression: >-
      ({{ include $changed (list "spec" "image.repository") }}
      + {{ include $changed (list "cluster" "proxy.image") }})
      .filter(image, !{{ concat $policy.images (list $etcdImage $proxyImage) | toJson }}
      .exists(allowed, allowed in [string(image), string(image).split('@')[0].find('^(.*/)?[^:]*')]))
  - name: serviceAccounts
    expression: >-
      (variables.templates.map(template, template.?spec.orValue({})) + variables.backends)
      .map(pod, has(pod.serviceAccountName), pod.serviceAccountName)
      .filter(name, !(name in {{ toJson $policy.serviceAccounts }}))
  - name: pullSecrets
    expression: >-
      (variables.templates.map(template, template.?spec.?imagePullSecrets.orValue([]))
      + {{ include $changed (list "spec" "image.pullSecrets") }})
      .map(list, list.filter(secret, !(secret.name in {{ toJson $policy.pullSecrets }})))
      .filter(list, size(list) > 0)
  - name: clusterName
    expression: >-
      variables.kind in ['EtcdCluster', 'UnmanagedEtcd'] ? dyn(object).metadata.name
      : variables.spec.clusterRef.name
  - name: isUnmanaged
    expression: variables.spec.?clusterRef.?kind.orValue(variables.kind) == 'UnmanagedEtcd'
  # Whoever chooses the CA can sign a certificate for root, or for a member, which receives all data. This also applies
  # to a new cluster, because it adopts the retained volumes of an earlier cluster with the same name.
  - name: choosesCA
    expression: >-
      ['client', 'peer'].exists(side,
      variables.cluster.?tls[?side].?mode.orValue('Managed') != variables.oldCluster.?tls[?side].?mode.orValue('Managed')
      || ['secretRef', 'issuerRef', 'caRef', 'allowClusterIssuer'].exists(field,
      variables.cluster.?tls[?side][?field] != variables.oldCluster.?tls[?side][?field]))
  # A user who may read one client's Secret must not be able to widen that client's access.
  - name: changesClients
    expression: >-
      variables.cluster.?clients.orValue([]) != variables.oldCluster.?clients.orValue([])
      || variables.cluster.?accessControl.?enabled.orValue(false) != variables.oldCluster.?accessControl.?enabled.orValue(false)
      || variables.cluster.?accessControl.?allowRootForBindings.orValue(false)
      && !variables.oldCluster.?accessControl.?allowRootForBindings.orValue(false)
      || variables.cluster.?accessControl.?passwordLogin.?enabled.orValue(false)
      && variables.cluster.?accessControl.?passwordLogin != variables.oldCluster.?accessControl.?passwordLogin
  # The operator copies a password to the client's Secrets, so every change of such a client uses the source.
  - name: passwordClients
    expression: >-
      variables.cluster.?clients.orValue([]).filter(client, client.?password.?secretRef.hasValue()
      && !(client in variables.oldCluster.?clients.orValue([])))
  - name: discardsData
    expression: >-
      size({{ include $changed (list "cluster" "recovery.forceFrom") }}) > 0
      || size({{ include $changed (list "cluster" "recovery.confirm") }}) > 0
      || size({{ include $changed (list "cluster" "recovery.acceptDataLoss") }}) > 0
      || {{ include $changed (list "cluster" "storage.deletionPolicy") }}.exists(policy, policy != 'Retain')
      || {{ include $changed (list "cluster" "healing.oldDataRetention") }}.exists(period, period != 'Forever'
      && (!(period in ['168h', '7d']) || oldObject != null))
  # The keys of the object's own labels and annotations that the request sets or changes.
  - name: changedKeys
    expression: >-
      {{- range $field := list "labels" "annotations" }}
      dyn(object).metadata.?{{ $field }}.orValue({}).filter(key, key.startsWith('externaletcd.io/')
      && (oldObject == null || dyn(object).metadata.?{{ $field }}[?key] != dyn(oldObject).metadata.?{{ $field }}[?key])) +
      {{- end }}
      []
  # Whether the request can send the cluster's data or credentials somewhere, or replace or delete its data.
  - name: usesCluster
    expression: >-
      (has(variables.spec.clusterRef) || variables.isUnmanaged)
      && (variables.spec != variables.oldSpec || size(variables.changedKeys) > 0)
      || variables.choosesCA
      || variables.discardsData
      || variables.changedKeys.exists(key, key in ['externaletcd.io/keep-current-data',
      'externaletcd.io/give-up-previous-data', 'externaletcd.io/force-ca-rotation',
      'externaletcd.io/controllers-stopped', 'externaletcd.io/accept-shared-root'])
      || variables.changesClients
      || {{ include $changed (list "cluster" "bindingNamespaces") }}.exists(namespaces, size(namespaces) > 0)
      || {{ include $changed (list "cluster" "tls.sharedWithNamespaces") }}.exists(namespaces, size(namespaces) > 0)
  # `namespace` is a reserved word in CEL.
  - name: clientSecret
    expression: >-
      variables.spec.?clusterRef[?'namespace'].orValue(request.namespace) == request.namespace
      ? variables.clusterName + '-client' : dyn(object).metadata.name + '-etcd-client'
  # The client Secret of a binding's EtcdCluster for Events. In another namespace, the cluster decides.
  - name: overrideSecrets
    expression: >-
      variables.usesCluster && has(variables.spec.overrides)
      && variables.spec.clusterRef[?'namespace'].orValue(request.namespace) == request.namespace
      ? variables.spec.overrides.map(entry, string(entry.clusterRef.name) + '-client') : []
  - name: secrets
    expression: >-
      (variables.tls.map(tls, has(tls.secretRef), tls.secretRef)
      + variables.tls.map(tls, has(tls.caRef), tls.caRef)
      + variables.backends.map(backend, has(backend.credentialsRef), backend.credentialsRef)
      + variables.backends.map(backend, has(backend.caRef), backend.caRef)
      + variables.encryption.map(keys, has(keys.identityRef), keys.identityRef)
      + variables.passwordClients.map(client, client.password.secretRef)
      + variables.kubeadmTargets.map(target, target.kubeconfigRef)
      + variables.connections.map(etcd, has(etcd.tlsRef), etcd.tlsRef)
      + variables.connections.map(etcd, has(etcd.passwordRef), etcd.passwordRef)
      + variables.migrations.map(spec, has(spec.kubeadm), spec.kubeadm.kubeconfigRef))
      .map(reference, string(reference.name))
      + (variables.usesCluster && !variables.isUnmanaged ? [string(variables.clientSecret)] : [])
      + variables.overrideSecrets
  # The UnmanagedEtcd that the request uses, if any. Changing one counts, because it redirects the objects that name it.
  - name: unmanagedEtcds
    expression: >-
      (variables.usesCluster && variables.isUnmanaged ? [string(variables.clusterName)] : [])
      + variables.connections.map(etcd, has(etcd.unmanagedEtcdRef), string(etcd.unmanagedEtcdRef.name))
  - name: issuers
    expression: >-
      variables.tls.map(tls, has(tls.issuerRef), string(tls.issuerRef.?kind.orValue('Issuer')) + '.'
      + string(tls.issuerRef.?group.orValue('cert-manager.io')) + '/' + string(tls.issuerRef.name))
      .filter(issuer, !(issuer in {{ toJson $policy.issuers }}))
  - name: requests
    expression: variables.changedKeys.filter(key, key in ['externaletcd.io/restore', 'externaletcd.io/inherited-settings'])
  validations:
  - expression: size(variables.podFields) == 0
    messageExpression: >-
      'A podTemplate may not set spec.' + string(variables.podFields[0][0])
      + '. Remove it, or ask an administrator to add it to admissionPolicy.podFields.'
    reason: Forbidden
  {{- range $field := list "labels" "annotations" }}
  - expression: size(variables.{{ $field }}) == 0
    messageExpression: >-
      'Pods, claims and Secrets may not have the {{ trimSuffix "s" $field }} ' + string(variables.{{ $field }}[0][0])
      + '. Remove it, or ask an administrator to add it to admissionPolicy.{{ $field }}.'
    reason: Forbidden
  {{- end }}
  - expression: size(variables.images) == 0
    messageExpression: >-
      'The image ' + string(variables.images[0])
      + ' is not allowed. Use the default image, or ask an administrator to add it to admissionPolicy.images.'
    reason: Forbidden
  - expression: size(variables.serviceAccounts) == 0
    messageExpression: >-
      'The ServiceAccount ' + string(variables.serviceAccounts[0])
      + ' is not allowed. Remove it, or ask an administrator to add it to admissionPolicy.serviceAccounts.'
    message: This ServiceAccount is not allowed. Remove serviceAccountName.
    reason: Forbidden
  - expression: >-
      size(variables.pullSecrets) == 0
      || authorizer.group('').resource('secrets').namespace(request.namespace).check('get').allowed()
    messageExpression: >-
      'The pull secret ' + string(variables.pullSecrets[0][0].name) + ' requires permission to get all Secrets in the'
      + ' namespace. Remove it, or ask an administrator to add it to admissionPolicy.pullSecrets.'
    reason: Forbidden
  - expression: >-
      size(variables.issuers) == 0 || variables.issuers.all(issuer, issuer.startsWith('Issuer.cert-manager.io/'))
      && authorizer.group('cert-manager.io').resource('certificaterequests').namespace(request.namespace)
      .check('create').allowed()
    messageExpression: >-
      'These issuers are not allowed: ' + variables.issuers.join(', ') + '. Use an Issuer in a namespace in which you may'
      + ' create CertificateRequests, or ask an administrator to add them to admissionPolicy.issuers.'
    reason: Forbidden
  # Only the passwords of many clients exceed the limit. This keeps them from going unchecked.
  - expression: >-
      size(variables.secrets) <= {{ $maxSecrets }}
      || authorizer.group('').resource('secrets').namespace(request.namespace).check('get').allowed()
    message: One request may add at most {{ $maxSecrets }} references to Secrets, unless you may get all Secrets in the namespace.
    reason: Forbidden
  {{- range $index := until $maxSecrets }}
  - expression: >-
      size(variables.secrets) <= {{ $index }} || authorizer.group('').resource('secrets')
      .namespace(request.namespace).name(variables.secrets[{{ $index }}]).check('get').allowed()
    messageExpression: >-
      'This request uses Secret ' + variables.secrets[{{ $index }}] + ', which you may not read. Ask for permission to get it.'
    reason: Forbidden
  {{- end }}
  # A policy cannot look up the Secrets of an UnmanagedEtcd, and permission to update it does not imply access to them.
  - expression: >-
      variables.unmanagedEtcds.all(name, authorizer.group('externaletcd.io').resource('unmanagedetcds')
      .namespace(request.namespace).name(name).check('use').allowed()
      || authorizer.group('').resource('secrets').namespace(request.namespace).check('get').allowed())
    messageExpression: >-
      'You may not use UnmanagedEtcd ' + variables.unmanagedEtcds[0] + '. Ask for the verb use on it in unmanagedetcds,'
      + ' or for permission to get all Secrets in the namespace.'
    reason: Forbidden
  - expression: >-
      variables.stores.all(store, !has(store.volume) || authorizer.group('').resource('persistentvolumeclaims')
      .namespace(request.namespace).name(store.volume.claimName).check('update').allowed())
    message: The store is a PersistentVolumeClaim that you may not update. Ask for that permission, or use another store.
    reason: Forbidden
  {{- range $field, $resource := dict "deployment" "deployments" "statefulSet" "statefulsets" }}
  - expression: >-
      variables.targets.all(target, !has(target.{{ $field }}) || authorizer.group('apps').resource('{{ $resource }}')
      .namespace(request.namespace).name(target.{{ $field }}.name).check('patch').allowed())
    message: The target is a {{ title $field }} that you may not patch. Ask for that permission.
    reason: Forbidden
  {{- end }}
  # A restore deletes the selected pods. Whoever may restore the EtcdCluster acts with the consent that is given here.
  - expression: >-
      size({{ include $changed (list "spec" "controllerSelector") }}) == 0
      || authorizer.group('').resource('pods').namespace(request.namespace).check('delete').allowed()
    message: The controllerSelector requires permission to delete all pods in the namespace. Ask for that permission.
    reason: Forbidden
  # A backup can have the data of any cluster in the namespace, and a policy cannot look up which one.
  {{- range $field, $resource := dict "backupRef" "etcdbackups" "scheduleRef" "etcdbackupschedules" }}
  - expression: >-
      variables.sources.all(source, !has(source.{{ $field }})
      || authorizer.group('externaletcd.io').resource('{{ $resource }}').namespace(request.namespace)
      .name(source.{{ $field }}.name).check('restore').allowed()
      || authorizer.group('').resource('secrets').namespace(request.namespace).check('get').allowed())
    message: >-
      The {{ $field }} names an object that you may not restore. Ask for the verb restore on it in {{ $resource }}, or
      for permission to get all Secrets in the namespace.
    reason: Forbidden
  {{- end }}
  # A claim can have any data too: it may be the volume of a member, or the snapshot of a migration. The exception is the
  # file that the plugin uploads for the cluster that is restored in place.
  - expression: >-
      variables.sources.all(source, !source.?store.?volume.hasValue()
      || has(variables.spec.clusterRef) && source.store.volume.?path.orValue('') == ''
      && source.?snapshot.?sha256.hasValue() && source.snapshot.path
      == 'upload-' + string(variables.clusterName) + '-' + string(source.snapshot.sha256).substring(0, 12))
      || authorizer.group('').resource('secrets').namespace(request.namespace).check('get').allowed()
    message: >-
      Restoring from a store on a PersistentVolumeClaim requires permission to get all Secrets in the namespace. Ask
      for it, or use backupRef, scheduleRef or kubectl etcd restore --from-file.
    reason: Forbidden
  # The only setting in spec.options.extra that names files.
  - expression: >-
      {{ include $changed (list "cluster" "options.extra") }}
      .all(extra, !string(extra[?'auth-token'].orValue('')).contains('-key'))
    message: The setting auth-token in spec.options.extra may not name key files. Remove pub-key and priv-key.
    reason: Forbidden
  # These annotations contain a store or a pod template as JSON, which CEL cannot parse.
  - expression: size(variables.requests) == 0
    messageExpression: "'Only the operator may set the annotation ' + variables.requests[0] + '. Remove it.'"
    reason: Forbidden
  # An EtcdMigration controls its restore and its binding through these annotations, so a removal is checked too.
  {{- range $kind, $key := dict "EtcdRestore" "migration-uid" "ApiServerBinding" "migration-instructions" }}
  - expression: >-
      variables.kind != '{{ $kind }}' || dyn(object).metadata.?annotations[?'externaletcd.io/{{ $key }}']
      == (oldObject == null ? optional.none() : dyn(oldObject).metadata.?annotations[?'externaletcd.io/{{ $key }}'])
    message: Only the operator may set or remove the annotation externaletcd.io/{{ $key }}. Use an EtcdMigration.
    reason: Forbidden
  {{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "external-etcd-operator.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: {{ toJson $policy.actions }}
  {{- with .Values.watchNamespaces }}
  matchResources:
    namespaceSelector:
      matchExpressions:
      - {key: kubernetes.io/metadata.name, operator: In, values: {{ toJson . }}}
  {{- end }}
{{- end }}
