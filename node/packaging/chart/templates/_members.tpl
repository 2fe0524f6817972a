{{/* The StatefulSets, as a JSON list. Each has its region, and the ids of its pods by ordinal. */}}
{{- define "meridian.sets" -}}
{{- include "meridian.checks" . }}
{{- $sets := list }}
{{- $ids := list }}
{{- range $region := .Values.regions }}
  {{- $nodes := list }}
  {{- range $region.nodes }}
    {{- $nodes = append $nodes (int64 . | toString) }}
  {{- end }}
  {{- if $nodes }}
    {{- $sets = append $sets (dict "name" (printf "%s-%s" $.Release.Name $region.name) "region" $region "ids" $nodes) }}
  {{- end }}
  {{- range $role, $members := dict "voter" $region.voters "learner" $region.learners }}
    {{- range $members }}
      {{- $id := int64 . | toString }}
      {{- $sets = append $sets (dict "name" (printf "%s-node-%s" $.Release.Name $id) "region" $region "ids" (list $id) "role" $role) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- range $sets }}
  {{- range .ids }}
    {{- if has . $ids }}
      {{- fail (printf "node %s is listed twice in regions: give each pod its own id" .) }}
    {{- end }}
    {{- $ids = append $ids . }}
  {{- end }}
{{- end }}
{{- toJson $sets }}
{{- end }}

{{/*
The members of this release and then the remote ones, as a JSON list. Each has its id, region and host.
Those of this release have their `pod`, and those in the value `members` are `listed`.
*/}}
{{- define "meridian.members" -}}
{{- $listed := dict }}
{{- $hosts := list }}
{{- range .Values.members }}
  {{- $id := int64 .id | toString }}
  {{- if not (regexMatch `^([-\w.]+|\[[[:xdigit:]:.]+\])$` .host) }}
    {{- fail (printf "node %s has the host %q in members: write only a name or an address, without a scheme or a port" $id .host) }}
  {{- end }}
  {{- if hasKey $listed $id }}
    {{- fail (printf "node %s is listed twice in members: list each node once" $id) }}
  {{- end }}
  {{- if has (lower .host) $hosts }}
    {{- fail (printf "host %s is listed twice in members: give each node its own host" .host) }}
  {{- end }}
  {{- $hosts = append $hosts (lower .host) }}
  {{- $_ := set $listed $id (merge (dict "id" $id "listed" true) .) }}
{{- end }}
{{- $members := list }}
{{- range $set := include "meridian.sets" . | fromJsonArray }}
  {{- range $ordinal, $id := $set.ids }}
    {{- $pod := printf "%s-%d" $set.name $ordinal }}
    {{- $host := printf "%s.%s-peers.%s.svc" $pod $.Release.Name $.Release.Namespace }}
    {{- $member := get $listed $id | default (dict "id" $id "region" $set.region.name "host" $host) }}
    {{- if ne $member.region $set.region.name }}
      {{- fail (printf "node %s is in %s in members, and in %s in regions: correct one of them" $id $member.region $set.region.name) }}
    {{- end }}
    {{- $members = append $members (set $member "pod" $pod) }}
    {{- $_ := unset $listed $id }}
  {{- end }}
{{- end }}
{{- range keys $listed | sortAlpha }}
  {{- $members = append $members (get $listed .) }}
{{- end }}
{{- toJson $members }}
{{- end }}

{{/* The gRPC endpoints of all members with their regions, as a JSON list. */}}
{{- define "meridian.endpoints" -}}
{{- $endpoints := list }}
{{- range include "meridian.members" . | fromJsonArray }}
  {{- $endpoints = append $endpoints (printf "%s=%s://%s:7400" .region (ternary "https" "http" $.Values.tls) .host) }}
{{- end }}
{{- toJson $endpoints }}
{{- end }}

{{/* Takes one of the sets. */}}
{{- define "meridian.setLabels" -}}
meridian/region: {{ .region.name | quote }}
{{- if .role }}
meridian/node: {{ first .ids | quote }}
{{- end }}
{{- end }}

{{- define "meridian.serviceAccount" -}}
{{ (.Values.serviceAccount).name | default ((.Values.serviceAccount).create | default false | ternary .Release.Name "default") }}
{{- end }}
