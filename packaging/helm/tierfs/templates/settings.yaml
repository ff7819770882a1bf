apiVersion: v1
kind: ConfigMap
metadata:
  name: tierfs
  namespace: {{ toJson .Release.Namespace }}
data:
  tierfs.toml: {{ printf "store.url = %s\n%s" (toJson .Values.store) (include "tierfs.toml" (list "" .Values.settings)) | toJson }}
{{- if .Values.metrics.podMonitor }}
{{- if not .Values.metrics.enabled }}{{ fail "metrics.podMonitor needs metrics.enabled=true" }}{{ end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: tierfs
  namespace: {{ toJson .Release.Namespace }}
  labels: {{ toJson .Values.metrics.labels }}
spec:
  selector: {}
  podMetricsEndpoints:
    - relabelings: # one port for each log directory, and that of the read replica
        - {action: keep, sourceLabels: [__meta_kubernetes_pod_container_port_name], regex: "tierfs-([0-9]+|serve)"}
{{- end }}
