{{- define "pyraft-fast.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{/* Only nodes may be pods with these labels: Services and the disruption budget count them. */}}
{{- define "pyraft-fast.selector" -}}
{app.kubernetes.io/name: {{ include "pyraft-fast.name" . | quote }}}
{{- end }}

{{/*
The labels and annotations of an object or a pod. It takes the chart's context as `root`, and may
take further `labels` and `annotations`. The name label ends with `suffix`, and cannot be replaced.
*/}}
{{- define "pyraft-fast.metadata" -}}
{{- $values := .root.Values }}
{{- $name := print (include "pyraft-fast.name" .root) (.suffix | default "") }}
{{- $labels := mergeOverwrite dict ($values.commonLabels | default dict) (.labels | default dict) -}}
labels: {{ set $labels "app.kubernetes.io/name" $name | toJson }}
{{- with mergeOverwrite dict ($values.commonAnnotations | default dict) (.annotations | default dict) }}
annotations: {{ toJson . }}
{{- end }}
{{- end }}

{{- define "pyraft-fast.secret" -}}
{{ .Values.existingSecret | default (include "pyraft-fast.name" .) | quote }}
{{- end }}

{{/* The end of a port's name, for a group's number: redis, redis-1, redis-2. */}}
{{- define "pyraft-fast.suffix" -}}
{{ if . }}-{{ . }}{{ end }}
{{- end }}

{{/*
One group's --maxmemory. A node needs 160 MiB that this limit does not count: 70 when it is empty,
and the rest for recent log entries and buffers. Several groups need 48 more for the process that
starts them. Data get half of what is left, because a snapshot under load can copy them all.
*/}}
{{- define "pyraft-fast.maxmemory" -}}
{{- $unit := hasSuffix "Gi" .Values.memory | ternary 1024 1 }}
{{- $podMib := regexFind "[0-9]+" .Values.memory | mul $unit }}
{{- $groups := int .Values.groups }}
{{- $fixedMib := gt $groups 1 | ternary 48 0 | add (mul 160 $groups) }}
{{- $groupMib := div (sub $podMib $fixedMib) (mul 2 $groups) }}
{{- if lt $groupMib 16 }}
  {{- fail (printf "memory: %s leaves no room for data. With groups: %d, a pod needs at least %dMi" .Values.memory $groups (mul 32 $groups | add $fixedMib)) }}
{{- end }}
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
{{- $secrets := list }}
{{- range list .Values.image.pullSecrets .Values.imagePullSecrets (.Values.global).imagePullSecrets }}
  {{- range . }}
    {{- $secrets = append $secrets (kindIs "string" . | ternary (dict "name" .) .) }}
  {{- end }}
{{- end }}
{{- with uniq $secrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- range $field := list "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $field }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{/* Jobs run on the same hosts as nodes. A restore's host decides where the first volume is. */}}
{{- define "pyraft-fast.jobPod" -}}
{{ include "pyraft-fast.pod" . }}
{{- with (.Values.affinity).nodeAffinity }}
affinity: {nodeAffinity: {{ toJson . }}}
{{- end }}
restartPolicy: Never
{{- end }}

{{/* Keeps the nodes apart by zone. examples/kubernetes says why this is no spread constraint. */}}
{{- define "pyraft-fast.zoneAffinity" -}}
podAntiAffinity:
  preferredDuringSchedulingIgnoredDuringExecution:
    - weight: 100
      podAffinityTerm:
        topologyKey: topology.kubernetes.io/zone
        labelSelector:
          matchLabels: {{ include "pyraft-fast.selector" . }}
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
