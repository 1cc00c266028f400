{{- $name := include "pyraft-fast.name" . -}}
# Drain one host at a time, so that a majority stays up.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  {{- include "pyraft-fast.metadata" (dict "root" .) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "pyraft-fast.selector" . }}
