{{/* The lines of a TOML file for a list of a key prefix and a table. JSON's scalars are valid TOML. */}}
{{- define "tierfs.toml" -}}
{{- $prefix := first . -}}
{{- range $key, $value := last . -}}
{{- if kindIs "map" $value -}}
{{- include "tierfs.toml" (list (printf "%s%s." $prefix $key) $value) -}}
{{- else if eq $key "topic" -}}
{{ $prefix }}topic = [
{{- range $value }}{ {{- $comma := "" }}{{ range $k, $v := . }}{{ $comma }}{{ $k }} = {{ toJson $v }}{{ $comma = ", " }}{{ end -}} }, {{ end -}}
]{{ "\n" }}
{{- else -}}
{{ $prefix }}{{ $key }} = {{ toJson $value }}{{ "\n" }}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The variables of a container that uses the store, as a JSON list of names and values. */}}
{{- define "tierfs.env" -}}
{{- $env := list -}}
{{- if .Values.credentialsSecret -}}
{{- $credentials := get (dict
  "s3" (dict "S3_ACCESS_KEY" "AWS_ACCESS_KEY_ID" "S3_SECRET_KEY" "AWS_SECRET_ACCESS_KEY")
  "gs" (dict "GCS_CREDENTIALS" "credentials.json")
  "az" (dict "AZURE_ACCOUNT_KEY" "AZURE_STORAGE_KEY")) (substr 0 2 .Values.store) -}}
{{- range $setting, $key := $credentials -}}
{{- $env = append $env (dict "name" (printf "TIERFS_STORE_%s_FILE" $setting) "value" (print "/etc/tierfs-credentials/" $key)) -}}
{{- end -}}
{{- end -}}
{{- range $name, $value := .Values.env -}}
{{- if hasPrefix "TIERFS_" $name }}{{ fail (printf "env.%s: put the settings of tierfs into the value settings" $name) }}{{ end -}}
{{- $env = append $env (dict "name" $name "value" (kindIs "string" $value | ternary $value (toJson $value))) -}}
{{- end -}}
{{- toJson $env -}}
{{- end -}}

{{/* A CEL map of strings. */}}
{{- define "tierfs.quantities" -}}
{ {{- range $name, $value := . }}{{ toJson $name }}: {{ toJson $value | trimAll "\"" | toJson }}, {{ end -}} }
{{- end -}}

{{- define "tierfs.namespace" -}}
namespaceSelector:
  matchLabels: {kubernetes.io/metadata.name: {{ toJson .Release.Namespace }}}
{{- end -}}

{{/* Selects the pods that ask for tierfs. Strimzi's pure controllers and other components do not. */}}
{{- define "tierfs.annotated" -}}
- name: annotated
  expression: >
    object.metadata.?annotations.orValue({}).exists(key, key.startsWith('tierfs/')) &&
    object.metadata.annotations[?'tierfs/inject'].orValue('') != 'false' &&
    ('tierfs/container' in object.metadata.annotations ||
      object.metadata.?labels[?'strimzi.io/broker-role'].orValue('') != 'false')
{{- end -}}

{{/* What the annotations mean. No expression fails on bad input, so that validation can explain it. */}}
{{- define "tierfs.variables" -}}
- name: broker
  expression: object.metadata.annotations[?'tierfs/container'].orValue('kafka')
- name: brokers
  expression: object.spec.containers.filter(c, c.name == variables.broker)
- name: mounts
  expression: "size(variables.brokers) == 1 && has(variables.brokers[0].volumeMounts) ? variables.brokers[0].volumeMounts : []"
- name: dirs # the name of a Strimzi pod ends with its node id
  expression: >
    'tierfs/log-dirs' in object.metadata.annotations
      ? object.metadata.annotations['tierfs/log-dirs'].split(',').map(d, d.trim())
      : variables.mounts.filter(m, m.name.matches('^data(-[0-9]+)?$') && 'strimzi.io/broker-role' in object.metadata.?labels.orValue({}))
          .map(m, m.mountPath + '/kafka-log' + object.metadata.name.find('[0-9]+$'))
- name: above # for each directory, the volume mounts that contain it
  expression: >
    variables.dirs.map(d, variables.mounts.filter(m, (d + '/').startsWith(m.mountPath + (m.mountPath.endsWith('/') ? '' : '/'))))
- name: innermost
  expression: variables.above.map(list, list.filter(m, list.all(other, size(other.mountPath) <= size(m.mountPath))))
- name: found
  expression: size(variables.dirs) > 0 && variables.innermost.all(list, size(list) == 1)
{{- end -}}
