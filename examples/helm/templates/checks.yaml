{{- /*
This file creates nothing. It compares the values with the objects in the namespace, and refuses
changes that would harm the cluster. `helm template` sees no objects, and `helm rollback` runs no
templates, so neither is protected.
*/}}
{{- $name := include "pyraft-fast.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $replicas := int .Values.replicas }}
{{- $live := lookup "apps/v1" "StatefulSet" $namespace $name }}

{{- /* Helm skips a subchart that its condition turns off, so that condition must be missing. */}}
{{- if eq (toString .Values.enabled) "false" }}
  {{- fail (printf "enabled: false needs `condition: %s.enabled` in the dependencies of a parent chart" .Chart.Name) }}
{{- end }}

{{- /* A Service's name is a DNS label, and that of the CronJob may have 52 characters. */}}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,44}$" $name) }}
  {{- fail "the release's name, or fullnameOverride, must start with a letter, and have no dots and at most 45 characters" }}
{{- end }}

{{- /* Claims count as nodes too, because they outlive `helm uninstall` and scaling to zero. */}}
{{- $nodes := dig "spec" "replicas" 0 $live }}
{{- $prefix := printf "data-%s-" $name }}
{{- range (lookup "v1" "PersistentVolumeClaim" $namespace "").items }}
  {{- if regexMatch (printf "^%s[0-9]+$" $prefix) .metadata.name }}
    {{- $nodes = trimPrefix $prefix .metadata.name | add1 | max $nodes }}
  {{- end }}
{{- end }}

{{- with $source := include "pyraft-fast.restoreSource" . }}
  {{- if $.Release.IsUpgrade }}
    {{- /* This also keeps an upgrade from starting empty nodes after a restore has failed. */}}
    {{- if ne $source (dig "metadata" "annotations" "pyraft-fast/restored-from" "" $live) }}
      {{- fail "an upgrade cannot restore a backup. Use `helm install` with a new release" }}
    {{- end }}
  {{- else if $nodes }}
    {{- fail (printf "%s already has volumes (%s*). To use their data, leave out `restore`. To restore, choose another name for the release, or delete those claims" $name $prefix) }}
  {{- else if not (lookup "v1" "PersistentVolumeClaim" $namespace $.Values.restore.existingClaim) }}
    {{- /* This also stops tools that would run the hooks of restore.yaml at every update. */}}
    {{- fail (printf "cannot find the claim %s in the namespace %s. A restore needs that claim, and `helm install` rather than `helm template`" $.Values.restore.existingClaim $namespace) }}
  {{- end }}
{{- end }}

{{- $risks := list }}
{{- if lt $replicas (int $nodes) }}
  {{- $risks = append $risks (printf "There are pods or volumes for %d nodes, but replicas is %d. To scale down, first remove the last nodes from the cluster, and afterwards delete their claims." (int $nodes) $replicas) }}
{{- end }}
{{- if and .Release.IsUpgrade (not $live) }}
  {{- range (lookup "apps/v1" "StatefulSet" $namespace "").items }}
    {{- $release := dig "metadata" "annotations" "meta.helm.sh/release-name" "" . }}
    {{- if and (eq $release $.Release.Name) (eq (toString .spec.serviceName) (print .metadata.name "-nodes")) }}
      {{- $risks = append $risks (printf "The release has the cluster %s, but the name is now %s. A new name starts an empty cluster, and leaves the old volumes unused." .metadata.name $name) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if $live }}
  {{- $flags := (first $live.spec.template.spec.containers).args }}
  {{- $before := join " " $flags | regexFind "--groups=[0-9]+" | trimPrefix "--groups=" | default 1 | int }}
  {{- $after := int .Values.groups }}
  {{- if lt $after $before }}
    {{- $risks = append $risks (printf "groups goes from %d to %d. First empty the last groups with `pyraft-fast rebalance --remove`, or their keys will be out of reach." $before $after) }}
  {{- else if gt $after $before }}
    {{- $risks = append $risks (printf "groups goes from %d to %d. Applications need a cluster client, and the present data of each group must fit into %s." $before $after (include "pyraft-fast.maxmemory" .)) }}
  {{- end }}
  {{- $wantsTls := not (empty .Values.tls.existingSecret) }}
  {{- if ne $wantsTls (has "--tls-port=5010" $flags) }}
    {{- $risks = append $risks "TLS is switched on or off. Clients must follow, and nodes with TLS need --accept-unproven in extraArgs to talk to those without." }}
  {{- end }}
{{- end }}

{{- /* A confirmation names its revision, so one that stays in the values allows nothing later. */}}
{{- if and $risks (ne (int .Values.confirmRevision) .Release.Revision) }}
  {{- fail (printf "%s If you did not mean that, correct your values. Otherwise add --set confirmRevision=%d" (join " " $risks) .Release.Revision) }}
{{- end }}
