{{- define "meridian.selector" -}}
app.kubernetes.io/name: meridian
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "meridian.labels" -}}
{{ include "meridian.selector" . }}
{{ include "meridian.otherLabels" (list . dict) }}
{{- end }}

{{/* The labels of a pod, apart from those that select it. */}}
{{- define "meridian.podLabels" -}}
{{ include "meridian.otherLabels" (list . .Values.podLabels) }}
{{- end }}

{{/* Takes the context and further labels. They are merged, because a key must not appear twice. */}}
{{- define "meridian.otherLabels" -}}
{{- $root := first . }}
{{- $own := dict
  "app.kubernetes.io/version" (include "meridian.labelValue" $root.Chart.AppVersion)
  "app.kubernetes.io/managed-by" $root.Release.Service
  "helm.sh/chart" (include "meridian.labelValue" (printf "%s-%s" $root.Chart.Name $root.Chart.Version)) }}
{{- mergeOverwrite $own ($root.Values.commonLabels | default dict) (last . | default dict) | toYaml }}
{{- end }}

{{/* A version may have build metadata, such as the +COMMIT that Flux appends, and a label must not contain a plus sign. */}}
{{- define "meridian.labelValue" -}}
{{ . | replace "+" "_" | trunc 63 | trimAll "-_." }}
{{- end }}

{{/* Edges have another name, because the Services and the disruption budget of the members must not select them. */}}
{{- define "meridian.edgeSelector" -}}
app.kubernetes.io/name: meridian-edge
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "meridian.mirrorSelector" -}}
app.kubernetes.io/name: meridian-mirror
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "meridian.membersAndEdges" -}}
matchLabels:
  app.kubernetes.io/instance: {{ .Release.Name }}
matchExpressions:
  - { key: app.kubernetes.io/name, operator: In, values: [meridian, meridian-edge] }
{{- end }}
