{{- if and .Values.env (not .Values.inject) (not (.Values.readReplica).enabled) }}{{ fail "env needs inject=true; set the variables in your own containers" }}{{ end }}
{{- if .Values.inject }}
{{- $version := "admissionregistration.k8s.io/v1beta1" }}
{{- if .Capabilities.APIVersions.Has "admissionregistration.k8s.io/v1/MutatingAdmissionPolicy" }}{{ $version = "admissionregistration.k8s.io/v1" }}{{ end }}
{{- $c := "Object.spec.initContainers" }}
{{- $v := "Object.spec.volumes" }}
{{- $secrets := dict }}
{{- with .Values.filesSecret }}{{ $_ := set $secrets "tierfs-files" . }}{{ end }}
{{- with .Values.credentialsSecret }}{{ $_ := set $secrets "tierfs-credentials" . }}{{ end }}
apiVersion: {{ $version }}
kind: MutatingAdmissionPolicy
metadata: {name: tierfs-{{ .Release.Namespace }}}
spec:
  failurePolicy: Fail
  reinvocationPolicy: Never
  matchConstraints:
    {{- include "tierfs.namespace" . | nindent 4 }}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE]}
  matchConditions:
    {{- include "tierfs.annotated" . | nindent 4 }}
    - name: not-injected
      expression: "!object.spec.?initContainers.orValue([]).exists(c, c.name == 'tierfs-release')"
  variables:
    {{- include "tierfs.variables" . | nindent 4 }}
    - name: brokerPath
      expression: "'/spec/containers/' + string(object.spec.containers.map(c, c.name).indexOf(variables.broker))"
    - name: volumes
      expression: variables.innermost.map(list, list[0].name)
    - name: paths
      expression: variables.innermost.map(list, list[0].mountPath)
  mutations:
    # The broker's container receives mounts, and is marked for restarts.
    - patchType: JSONPatch
      jsonPatch:
        expression: |
          !variables.found ? [] :
          variables.mounts.transformList(i, m, m.name in variables.volumes && m.?mountPropagation.orValue('') != 'Bidirectional',
            JSONPatch{op: 'add', path: variables.brokerPath + '/volumeMounts/' + string(i) + '/mountPropagation', value: 'HostToContainer'}) +
          (has(variables.brokers[0].env) ? [] : [JSONPatch{op: 'add', path: variables.brokerPath + '/env', value: []}]) +
            [JSONPatch{op: 'add', path: variables.brokerPath + '/env/-', value: Object.spec.containers.env{
              name: 'TIERFS_BROKER', valueFrom: Object.spec.containers.env.valueFrom{
                fieldRef: Object.spec.containers.env.valueFrom.fieldRef{fieldPath: 'metadata.uid'}}}}]
    # Under containerd, even a privileged container can have a read-only /sys.
    - patchType: JSONPatch
      jsonPatch:
        expression: |
          !variables.found ? [] :
          (object.spec.?hostPID.orValue(false) ? [] : [JSONPatch{op: 'add', path: '/spec/shareProcessNamespace', value: true}]) +
          (object.spec.?terminationGracePeriodSeconds.orValue(30) >= {{ int .Values.terminationGracePeriodSeconds }} ? [] :
            [JSONPatch{op: 'add', path: '/spec/terminationGracePeriodSeconds', value: {{ int .Values.terminationGracePeriodSeconds }}}]) +
          [
            {{- range $volume, $secret := $secrets }}
            JSONPatch{op: 'add', path: '/spec/volumes/-', value: {{ $v }}{name: '{{ $volume }}', secret: {{ $v }}.secret{secretName: {{ toJson $secret }}}}},
            {{- end }}
            JSONPatch{op: 'add', path: '/spec/volumes/-', value: {{ $v }}{name: 'tierfs-settings', configMap: {{ $v }}.configMap{name: 'tierfs'}}},
            JSONPatch{op: 'add', path: '/spec/volumes/-', value: {{ $v }}{name: 'tierfs-run', emptyDir: {{ $v }}.emptyDir{medium: 'Memory'}}},
            JSONPatch{op: 'add', path: '/spec/volumes/-', value: {{ $v }}{name: 'tierfs-sys', hostPath: {{ $v }}.hostPath{path: '/sys'}}}]
    # The mounts precede the pod's own init containers, which may format the log directories.
    - patchType: JSONPatch
      jsonPatch:
        expression: |
          !variables.found ? [] :
          (has(object.spec.initContainers) ? [] : [JSONPatch{op: 'add', path: '/spec/initContainers', value: []}]) +
          variables.dirs.transformList(i, dir, JSONPatch{op: 'add', path: '/spec/initContainers/' + string(i), value: {{ $c }}{
            name: i == 0 ? 'tierfs' : 'tierfs-' + string(i),
            image: {{ toJson .Values.image }},
            restartPolicy: 'Always',
            {{- if .Values.metrics.enabled }}
            args: ['mount', '--sidecar', dir, '--admin-listen', ':' + string({{ int .Values.metrics.port }} + i)],
            ports: [{{ $c }}.ports{name: 'tierfs-' + string(i), containerPort: {{ int .Values.metrics.port }} + i}],
            {{- else }}
            args: ['mount', '--sidecar', dir],
            {{- end }}
            env: [
              {{- range include "tierfs.env" . | fromJsonArray }}
              {{ $c }}.env{name: '{{ .name }}', value: {{ toJson .value }}},
              {{- end }}
              {{ $c }}.env{name: 'TIERFS_POD', valueFrom: {{ $c }}.env.valueFrom{fieldRef: {{ $c }}.env.valueFrom.fieldRef{fieldPath: 'metadata.uid'}}}],
            resources: {{ $c }}.resources{
              requests: {{ include "tierfs.quantities" .Values.resources.requests }},
              limits: {{ include "tierfs.quantities" .Values.resources.limits }}},
            securityContext: {{ $c }}.securityContext{privileged: true, runAsUser: 0, runAsGroup: 0, runAsNonRoot: false},
            startupProbe: {{ $c }}.startupProbe{
              exec: {{ $c }}.startupProbe.exec{command: ['tierfs', 'status', dir]}, periodSeconds: 1, timeoutSeconds: 10, failureThreshold: 3600},
            terminationMessagePolicy: 'FallbackToLogsOnError',
            volumeMounts: [
              {{- range $volume, $_ := $secrets }}
              {{ $c }}.volumeMounts{name: '{{ $volume }}', mountPath: '/etc/{{ $volume }}'},
              {{- end }}
              {{ $c }}.volumeMounts{name: variables.volumes[i], mountPath: variables.paths[i], mountPropagation: 'Bidirectional'},
              {{ $c }}.volumeMounts{name: 'tierfs-settings', mountPath: '/etc/tierfs'},
              {{ $c }}.volumeMounts{name: 'tierfs-run', mountPath: '/run'},
              {{ $c }}.volumeMounts{name: 'tierfs-sys', mountPath: '/sys'}]}})
    # This container starts first and stops last. It keeps the mounts while their containers restart.
    # It removes a dead mount, which would keep the pod from ending.
    # It also sees all mounts and their control sockets, for commands such as attach that need them together.
    # Its limits equal its requests, so that the pod can have the QoS class Guaranteed.
    - patchType: JSONPatch
      jsonPatch:
        expression: |
          !variables.found ? [] : [JSONPatch{op: 'add', path: '/spec/initContainers/0', value: {{ $c }}{
            name: 'tierfs-release',
            image: {{ toJson .Values.image }},
            restartPolicy: 'Always',
            args: ['release'] + variables.dirs,
            env: [{{ $c }}.env{name: 'TIERFS_POD', valueFrom: {{ $c }}.env.valueFrom{fieldRef: {{ $c }}.env.valueFrom.fieldRef{fieldPath: 'metadata.uid'}}}],
            resources: {{ $c }}.resources{
              requests: {'cpu': '100m', 'memory': '128Mi'},
              limits: { {{- if (.Values.resources.limits).cpu }}'cpu': '100m', {{ end }}'memory': '128Mi'}},
            securityContext: {{ $c }}.securityContext{privileged: true, runAsUser: 0, runAsGroup: 0, runAsNonRoot: false},
            volumeMounts: variables.paths.transformList(i, path, variables.paths.indexOf(path) == i,
              {{ $c }}.volumeMounts{name: variables.volumes[i], mountPath: path, mountPropagation: 'Bidirectional'}) +
              [{{ $c }}.volumeMounts{name: 'tierfs-run', mountPath: '/run'}]}}]
---
apiVersion: {{ $version }}
kind: MutatingAdmissionPolicyBinding
metadata: {name: tierfs-{{ .Release.Namespace }}}
spec: {policyName: tierfs-{{ .Release.Namespace }}}
{{- end }}
