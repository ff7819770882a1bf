{{- /* An upgrade with --reuse-values from an older chart has no readReplica. */}}
{{- if (.Values.readReplica).enabled }}
{{- $r := .Values.readReplica }}
{{- $protected := and $r.tlsSecret $r.usersSecret }}
{{- if not (or $protected $r.allowAnonymous) }}
{{- fail "the read replica serves every topic; set readReplica.tlsSecret and readReplica.usersSecret, or accept the risk with readReplica.allowAnonymous=true" }}
{{- end }}
{{- if and $protected $r.allowAnonymous }}
{{- fail "readReplica.allowAnonymous has no effect with tlsSecret and usersSecret; set it to false" }}
{{- end }}
{{- $selector := dict "app.kubernetes.io/name" "tierfs-serve" }}
{{- $service := printf "tierfs-serve.%s.svc:9092" .Release.Namespace }}
{{- $peers := list }}
{{- range until (int $r.servers) }}{{ $peers = append $peers (printf "tierfs-serve-%d.%s" . $service) }}{{ end }}
{{- $secrets := dict "credentials" .Values.credentialsSecret "files" .Values.filesSecret "tls" $r.tlsSecret "users" $r.usersSecret }}
apiVersion: v1
kind: Service
metadata:
  name: tierfs-serve
  namespace: {{ toJson .Release.Namespace }}
spec:
  clusterIP: None
  # No other server can stand in for one that is starting, and clients would cache the failed lookup.
  publishNotReadyAddresses: true
  selector: {{ toJson $selector }}
  ports: [{name: kafka, port: 9092}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: tierfs-serve
  namespace: {{ toJson .Release.Namespace }}
spec:
  serviceName: tierfs-serve
  replicas: {{ int $r.servers }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ toJson $selector }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: state}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: {{ toJson $r.storage.size }}
        {{- with $r.storage.className }}
        storageClassName: {{ toJson . }}
        {{- end }}
  template:
    metadata:
      labels: {{ merge (dict) $selector ($r.podLabels | default dict) | toJson }}
      annotations: # a server does not reload its settings, so a change replaces the pods
        checksum/settings: {{ list .Values.store .Values.settings | toJson | sha256sum | quote }}
    spec:
      {{- range $field, $value := $r.podSpec }}
      {{ $field }}: {{ toJson $value }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false # a Service named tierfs-* would add variables that look like settings
      volumes:
        - {name: settings, configMap: {name: tierfs}}
        - {name: cache, emptyDir: {}}
        {{- range $volume, $secret := $secrets }}
        {{- if $secret }}
        - name: {{ $volume }}
          secret:
            secretName: {{ toJson $secret }}
            {{- if dig "securityContext" "fsGroup" 0 (default dict $r.podSpec) }}
            defaultMode: 0440 # the server warns of passwords that others can read
            {{- end }}
        {{- end }}
        {{- end }}
      containers:
        - name: serve
          image: {{ toJson .Values.image }}
          args:
            - serve
            - --listen=:9092
            - --advertise=$(POD_NAME).{{ $service }}
            - --peers={{ join "," $peers }}
            - --admin-listen=:{{ int .Values.metrics.port }}
            - --state-dir=/var/lib/tierfs
            - --cache-path=/var/cache/tierfs
            {{- if $r.tlsSecret }}
            - --tls-cert=/etc/tierfs-tls/tls.crt
            - --tls-key=/etc/tierfs-tls/tls.key
            {{- end }}
            {{- if $r.usersSecret }}
            - --users=/etc/tierfs-users/users
            {{- end }}
            {{- if $r.allowAnonymous }}
            - --allow-anonymous
            {{- end }}
            {{- range $r.args }}
            - {{ toJson . }}
            {{- end }}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            {{- range include "tierfs.env" . | fromJsonArray }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: tierfs-serve, containerPort: {{ int .Values.metrics.port }}}
          readinessProbe: {httpGet: {path: /readyz, port: tierfs-serve}, periodSeconds: 2, timeoutSeconds: 10}
          livenessProbe: {httpGet: {path: /healthz, port: tierfs-serve}, timeoutSeconds: 10, failureThreshold: 6}
          resources: {{ toJson $r.resources }}
          securityContext:
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: settings, mountPath: /etc/tierfs}
            - {name: state, mountPath: /var/lib/tierfs}
            - {name: cache, mountPath: /var/cache/tierfs}
            {{- range $volume, $secret := $secrets }}
            {{- if $secret }}
            - {name: {{ $volume }}, mountPath: /etc/tierfs-{{ $volume }}}
            {{- end }}
            {{- end }}
{{- end }}
