# Port 5011 is only for traffic between nodes.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: pyraft-fast
  labels: {app.kubernetes.io/name: pyraft-fast}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: pyraft-fast}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: redis}
        - {port: http}
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: pyraft-fast}
      ports:
        - {port: nodes}
