{{- $name := include "pyraft-fast.name" . -}}
# DNS names for the individual nodes. They are published before a node is ready: the nodes of a new
# cluster have to find each other first, and one that comes back has to be found at its new address.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  {{- include "pyraft-fast.metadata" (dict "root" .) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ include "pyraft-fast.selector" . }}
  ports:
    - {name: redis, port: 5010}
    - {name: nodes, port: 5011}
---
# For clients. Every node that is ready takes reads and writes.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- include "pyraft-fast.metadata" (dict "root" . "annotations" .Values.serviceAnnotations) | nindent 2 }}
spec:
  selector: {{ include "pyraft-fast.selector" . }}
  ports:
    - {name: redis, port: 5010, targetPort: redis}
