{{- if .Values.serviceMonitor.enabled }}
{{- $name := print .Release.Name "-metrics" }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {app.kubernetes.io/name: {{ $name }}}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ include "pyraft-fast.labels" . }}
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
  name: {{ $name }}
data:
  user: {{ b64enc .Values.operator.user | quote }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{ toJson .Values.serviceMonitor.labels }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
  endpoints:
    {{- range until (int .Values.groups) }}
    - port: http{{ include "pyraft-fast.suffix" . }}
      interval: 10s
      basicAuth:
        username: {name: {{ $name }}, key: user}
        password:
          name: {{ include "pyraft-fast.secret" $ }}
          key: {{ quote $.Values.operator.passwordKey }}
      relabelings: # the alerts of examples/monitoring expect a job pyraft* for each Raft cluster
        - targetLabel: job
          replacement: pyraft/{{ $.Release.Namespace }}/{{ $.Release.Name }}{{ if . }}/{{ . }}{{ end }}
    {{- end }}
{{- end }}
