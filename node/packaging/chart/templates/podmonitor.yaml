{{- if (.Values.podMonitor).enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "meridian.selector" $ | nindent 4 }}
    {{- include "meridian.otherLabels" (list $ $.Values.podMonitor.labels) | nindent 4 }}
spec:
  selector:
    {{- include "meridian.membersAndEdges" . | nindent 4 }}
  podMetricsEndpoints:
    - port: admin
      {{- if .Values.tls }}
      scheme: https
      tlsConfig:
        serverName: {{ .Values.podMonitor.serverName | default "localhost" }}
        ca:
          configMap: { name: {{ .Release.Name }}-ca, key: ca.pem }
      {{- end }}
{{- end }}
