{{/* The fields that all pods share. Takes Values, nodeSelector and sysctls. */}}
{{- define "meridian.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- with $.Values.imagePullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $.Values.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
# Handing over leadership and ending streams takes under twenty seconds.
terminationGracePeriodSeconds: 30
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
  {{- with .sysctls }}
  sysctls:
    {{- range $name, $value := . }}
    - { name: {{ $name | quote }}, value: {{ $value | quote }} }
    {{- end }}
  {{- end }}
{{- with .nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $.Values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "meridian.container" -}}
name: meridian
{{- if .Values.image.digest }}
image: "{{ .Values.image.repository }}@{{ .Values.image.digest }}"
{{- else }}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
{{- end }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/* Takes a map of variables, and gives entries of env. */}}
{{- define "meridian.environment" -}}
{{- range $variable, $value := . }}
- { name: {{ $variable | quote }}, value: {{ $value | quote }} }
{{- end }}
{{- end }}

{{- define "meridian.probes" -}}
# Also succeeds while the node reads its disk or waits for peers.
livenessProbe:
  httpGet:
    path: /livez
    port: admin
    scheme: {{ ternary "HTTPS" "HTTP" $.Values.tls }}
  initialDelaySeconds: 5
  periodSeconds: 10
  timeoutSeconds: 5
# A stopping node reports not ready for one second before it refuses reads.
readinessProbe:
  httpGet:
    path: /readyz
    port: admin
    scheme: {{ ternary "HTTPS" "HTTP" $.Values.tls }}
  periodSeconds: 1
  timeoutSeconds: 2
  failureThreshold: 1
{{- end }}
