{{- if .Values.serviceMonitor.enabled }}
{{- $name := include "pyraft-fast.name" . }}
{{- $metrics := print $name "-metrics" }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $metrics }}
  {{- include "pyraft-fast.metadata" (dict "root" . "suffix" "-metrics") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ include "pyraft-fast.selector" . }}
  ports:
    {{- range until (int .Values.groups) }}
    - name: http{{ include "pyraft-fast.suffix" . }}
      port: {{ mul 2 . | add 8080 }}
    {{- end }}
---
# A ServiceMonitor takes even the user's name only from a Secret.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $metrics }}
  {{- include "pyraft-fast.metadata" (dict "root" . "suffix" "-metrics") | nindent 2 }}
data:
  user: {{ b64enc .Values.operator.user | quote }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  {{- /* Prometheus may select by any label, even the name, so the chart adds none of its own. */}}
  labels: {{ mergeOverwrite dict (.Values.commonLabels | default dict) .Values.serviceMonitor.labels | toJson }}
  annotations: {{ .Values.commonAnnotations | default dict | toJson }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $metrics }}}
  endpoints:
    {{- range until (int .Values.groups) }}
    - port: http{{ include "pyraft-fast.suffix" . }}
      interval: 10s
      {{- with $.Values.tls.existingSecret }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}-0.{{ $name }}-nodes.{{ $.Release.Namespace }}.svc # pods are scraped by IP
        ca: {secret: {name: {{ quote . }}, key: ca.crt}}
        cert: {secret: {name: {{ quote . }}, key: tls.crt}}
        keySecret: {name: {{ quote . }}, key: tls.key}
      {{- end }}
      basicAuth:
        username: {name: {{ $metrics }}, key: user}
        password:
          name: {{ include "pyraft-fast.secret" $ }}
          key: {{ quote $.Values.operator.passwordKey }}
      relabelings: # the alerts of examples/monitoring expect a job pyraft* for each Raft cluster
        - targetLabel: job
          replacement: pyraft/{{ $.Release.Namespace }}/{{ $name }}{{ if . }}/{{ . }}{{ end }}
    {{- end }}
{{- end }}
