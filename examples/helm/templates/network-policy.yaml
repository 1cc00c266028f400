{{- $name := include "pyraft-fast.name" . -}}
# The ports named `nodes` are only for traffic between nodes.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  {{- include "pyraft-fast.metadata" (dict "root" .) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{ include "pyraft-fast.selector" . }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        {{- range until (int .Values.groups) }}
        - port: redis{{ include "pyraft-fast.suffix" . }}
        - port: http{{ include "pyraft-fast.suffix" . }}
        {{- end }}
    - from:
        - podSelector:
            matchLabels: {{ include "pyraft-fast.selector" . }}
      ports:
        {{- range until (int .Values.groups) }}
        - port: nodes{{ include "pyraft-fast.suffix" . }}
        {{- end }}
