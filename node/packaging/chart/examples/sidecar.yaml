# An application with an agent as its sidecar; see docs/guide/agent.md. Needs Kubernetes 1.29.
# It reads the SDK key from the Secret shop-sdk-key, and ca.pem from the ConfigMap meridian-ca.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
spec:
  replicas: 2
  selector:
    matchLabels: { app: shop }
  # A new pod has no cache and cannot start while all nodes are down, so an old one stays until its successor is ready.
  strategy:
    rollingUpdate: { maxUnavailable: 0 }
  template:
    metadata:
      labels: { app: shop }
    spec:
      securityContext:
        fsGroup: 65532
        runAsNonRoot: true
        seccompProfile: { type: RuntimeDefault }
      initContainers:
        - name: meridian-agent
          # Give it the image that your nodes run.
          image: meridian
          # Makes it a sidecar, which starts before the application and stops after it.
          restartPolicy: Always
          args: [agent, --cache-dir=/var/lib/meridian, --region=us-east]
          env:
            - name: MERIDIAN_ENDPOINTS
              value: us-east=https://meridian-us-east.config.svc:7400,eu-west=https://meridian-eu-west.config.svc:7400
            - { name: MERIDIAN_CA, value: /etc/meridian/ca.pem }
          envFrom:
            - secretRef: { name: shop-sdk-key }
          # Holds the application back until the agent has a config. A kubelet's own requests cannot reach loopback.
          startupProbe:
            exec:
              command: [/usr/bin/meridian, health, ready, --admin=127.0.0.1:7403]
            periodSeconds: 1
            failureThreshold: 600
          # For a document of about 500 KB. The agent takes a third of the limit as its budget for derived data.
          resources:
            requests: { cpu: 10m, memory: 48Mi }
            limits: { memory: 256Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: meridian-cache, mountPath: /var/lib/meridian }
            - { name: meridian-ca, mountPath: /etc/meridian, readOnly: true }
      containers:
        - name: shop
          image: shop
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          envFrom:
            - secretRef: { name: shop-sdk-key }
      volumes:
        # Outlives restarts of the containers, and not the pod.
        - { name: meridian-cache, emptyDir: {} }
        - name: meridian-ca
          configMap: { name: meridian-ca }
