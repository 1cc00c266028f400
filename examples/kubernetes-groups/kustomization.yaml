# Three groups on the three pods of ../kubernetes; see docs/groups.md.
# Group n has the ports 5010 + 2n for clients, 5011 + 2n for nodes, and 8080 + 2n for HTTP.
# --maxmemory applies to each group, and each group's node needs 160Mi of the pod's 2Gi for itself.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../kubernetes
patches:
  - target: {kind: StatefulSet}
    patch: |
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --groups=3}
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --maxmemory=253mb}
  - target: {kind: NetworkPolicy}
    patch: |
      - op: replace
        path: /spec/ingress/0/ports
        value: [{port: 5010}, {port: 5012}, {port: 5014}, {port: 8080}, {port: 8082}, {port: 8084}]
      - op: replace
        path: /spec/ingress/1/ports
        value: [{port: 5011}, {port: 5013}, {port: 5015}]
