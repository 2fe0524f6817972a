{{/* Refuses values that would run less than they seem to. */}}
{{- define "meridian.checks" -}}
{{- if not .Values.regions }}
  {{- fail `the values have no regions: use the values.yaml that "meridian init" has written, or add the file with this cluster's region.` }}
{{- end }}
{{- if contains "/OWNER/" .Values.image.repository }}
  {{- fail "this chart belongs to no release, so it knows no image: name yours, as in --set image.repository=registry.example.com/meridian" }}
{{- end }}
{{- range keys (.Values.commonLabels | default dict) (.Values.podLabels | default dict) }}
  {{- if regexMatch `^(app\.kubernetes\.io/(name|instance)$|meridian/)` . }}
    {{- fail (printf "the chart selects its pods by the label %s: remove it from commonLabels and podLabels" .) }}
  {{- end }}
{{- end }}
{{- $hasVoter := false }}
{{- $withMembers := 0 }}
{{- $unplaced := list }}
{{- range .Values.regions }}
  {{- /* An empty list is deliberate: it remains when a region's last id is removed. */}}
  {{- if not (or .edges (hasKey . "nodes") (hasKey . "voters") (hasKey . "learners")) }}
    {{- fail (printf "region %s has neither members nor edges: list its ids as in the values.yaml that \"meridian init\" has written, such as nodes: [1]" .name) }}
  {{- end }}
  {{- $hasVoter = or $hasVoter .nodes .voters }}
  {{- if or .nodes .voters .learners }}
    {{- $withMembers = add1 $withMembers }}
    {{- if not .nodeSelector }}
      {{- $unplaced = append $unplaced .name }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if not (or $hasVoter .Values.stopped .Values.members (.Values.edges).upstreams .Values.mirrors) }}
  {{- fail "this release has no voter: list one under a region's voters, or name the rest of the cluster in members or edges.upstreams" }}
{{- end }}
{{- if and $unplaced (gt $withMembers 1) (not .Values.allowUnplacedRegions) }}
  {{- fail (printf "all regions could run in one zone, because these have no nodeSelector: %s. Give each one, or set allowUnplacedRegions: true" (join ", " $unplaced)) }}
{{- end }}
{{- end }}
