{{/* Only nodes may be pods with these labels: Services and the disruption budget count them. */}}
{{- define "pyraft-fast.labels" -}}
{app.kubernetes.io/name: {{ quote .Release.Name }}}
{{- end }}

{{- define "pyraft-fast.secret" -}}
{{ .Values.existingSecret | default .Release.Name | quote }}
{{- end }}

{{/* The end of a port's name, for a group's number: redis, redis-1, redis-2. */}}
{{- define "pyraft-fast.suffix" -}}
{{ if . }}-{{ . }}{{ end }}
{{- end }}

{{/* One group's share of half of the pod's memory. It is never 0, which would mean no limit. */}}
{{- define "pyraft-fast.maxmemory" -}}
{{- $unit := hasSuffix "Gi" .Values.memory | ternary 1024 1 }}
{{- $podMib := regexFind "[0-9]+" .Values.memory | mul $unit }}
{{- $groupMib := div $podMib (mul 2 .Values.groups) | max 1 }}
{{- if mod $groupMib 1024 }}{{ $groupMib }}mb{{ else }}{{ div $groupMib 1024 }}gb{{ end }}
{{- end }}

{{/* The backup to restore, as CLAIM/FILE, or nothing. */}}
{{- define "pyraft-fast.restoreSource" -}}
{{- with .Values.restore }}
{{- if or .existingClaim .file }}
{{- required "restore.file needs restore.existingClaim" .existingClaim }}/
{{- required "restore.existingClaim needs restore.file" .file }}
{{- end }}
{{- end }}
{{- end }}

{{/* The fields that the pods of nodes, backups and restores have in common. */}}
{{- define "pyraft-fast.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The same for their containers. */}}
{{- define "pyraft-fast.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "pyraft-fast.jobResources" -}}
requests: {cpu: 100m, memory: 100Mi}
limits: {memory: {{ .Values.memory }}}
{{- end }}

{{- define "pyraft-fast.dataClaim" -}}
accessModes: [ReadWriteOnce]
resources:
  requests: {storage: {{ .Values.storage.size }}}
{{- with .Values.storage.className }}
storageClassName: {{ quote . }}
{{- end }}
{{- end }}
