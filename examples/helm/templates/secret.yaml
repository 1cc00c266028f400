{{- /*
Makes the password and the cluster secret, unless their Secret exists. As a hook, it belongs to no
release: upgrades leave it alone, and it outlives `helm uninstall` as the volumes do.

`helm template` cannot see whether the Secret exists, and must not replace it. Even a list comes back
as nothing there, whereas a real cluster answers with an object.
*/}}
{{- $name := include "pyraft-fast.name" . }}
{{- $hasCluster := lookup "v1" "PersistentVolumeClaim" .Release.Namespace "" }}
{{- if and .Release.IsInstall $hasCluster (not .Values.existingSecret) }}
{{- if not (lookup "v1" "Secret" .Release.Namespace $name) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  {{- $hook := dict "helm.sh/hook" "pre-install" "helm.sh/hook-weight" "-2" }}
  {{- include "pyraft-fast.metadata" (dict "root" . "annotations" $hook) | nindent 2 }}
stringData:
  password: {{ randAlphaNum 32 | quote }}
  cluster-secret: {{ randAlphaNum 48 | quote }}
{{- end }}
{{- end }}
