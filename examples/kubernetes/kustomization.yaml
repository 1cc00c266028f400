# Three nodes of one cluster: README.md says how to use this folder.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - services.yaml
  - statefulset.yaml
  - disruption-budget.yaml
  - network-policy.yaml
images:
  - name: pyraft-fast
    newName: pyraft-fast # with your registry in front
    newTag: latest
secretGenerator:
  - name: pyraft-fast
    files: # create these first, and keep them secret
      - password
      - cluster-secret
generatorOptions:
  disableNameSuffixHash: true
