# The ports named `nodes` are only for traffic between nodes.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
spec:
  podSelector:
    matchLabels: {{ include "pyraft-fast.labels" . }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        {{- range until (int .Values.groups) }}
        - port: redis{{ include "pyraft-fast.suffix" . }}
        - port: http{{ include "pyraft-fast.suffix" . }}
        {{- end }}
    - from:
        - podSelector:
            matchLabels: {{ include "pyraft-fast.labels" . }}
      ports:
        {{- range until (int .Values.groups) }}
        - port: nodes{{ include "pyraft-fast.suffix" . }}
        {{- end }}
