# Three servers of the auction. Titan's manual explains it: docs/operations/deploy.md#kubernetes
apiVersion: v1
kind: Service
metadata:
  name: auction
  labels: { app.kubernetes.io/name: auction }
spec:
  # Gives each pod a name, such as auction-0.auction. A pod becomes ready by reaching the others,
  # so the names must resolve before that.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: auction }
  ports:
    - { name: titan, port: 7100 }
---
apiVersion: v1
kind: Service
metadata:
  name: auction-web
  labels: { app.kubernetes.io/name: auction }
spec:
  # The address for your Ingress. It leads only to ready pods, and never to Titan's port.
  selector: { app.kubernetes.io/name: auction }
  ports:
    - { name: http, port: 80, targetPort: http }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: auction
  labels: { app.kubernetes.io/name: auction }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: auction }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: auction
  labels: { app.kubernetes.io/name: auction }
spec:
  serviceName: auction
  replicas: 3
  # All at once: no server of a new cluster is ready before all three run, so OrderedReady would wait for ever.
  # Updates still go one after the other.
  podManagementPolicy: Parallel
  # A ready server has caught up. Clients get this time to return to it before the next one is stopped.
  # Older versions of Kubernetes ignore it with Parallel. That is safe, because they still wait for readiness.
  minReadySeconds: 10
  selector:
    matchLabels: { app.kubernetes.io/name: auction }
  template:
    metadata:
      labels: { app.kubernetes.io/name: auction }
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # 5 seconds of preStop, up to 20 for open requests, and up to 10 for Titan.
      terminationGracePeriodSeconds: 40
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: auction }
      # Only a preference, so that the pods also start on nodes without zones.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: auction }
      containers:
        - name: auction
          image: auction:1
          ports:
            - { name: titan, containerPort: 7100 }
            - { name: http, containerPort: 8080 }
          # The program's own settings.
          envFrom:
            - secretRef: { name: auction-env }
          env:
            - name: TITAN_ID
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: TITAN_PEERS
              value: auction-0=https://auction-0.auction:7100,auction-1=https://auction-1.auction:7100,auction-2=https://auction-2.auction:7100
            - { name: TITAN_DATA_DIR, value: /data/titan }
            - { name: TITAN_TLS_CERT, value: /identity/tls.crt }
            - { name: TITAN_TLS_KEY, value: /identity/tls.key }
            - { name: TITAN_TLS_CA, value: /certs/ca.crt }
            - { name: TITAN_TOKENS, value: /certs/tokens }
            - { name: TITAN_TOKEN_FILE, value: /certs/auction.token }
            # For `kubectl exec auction-0 -- titan status`.
            - { name: TITAN_CA, value: /certs/ca.crt }
            - { name: TITAN_ENDPOINTS, value: "https://auction-0.auction:7100,https://auction-1.auction:7100,https://auction-2.auction:7100" }
          # Kubernetes still sends requests to a pod for a moment after it has begun to stop it.
          lifecycle:
            preStop:
              exec: { command: [sleep, "5"] }
          # A server doesn't answer while it reads its log. This allows 10 minutes for that.
          startupProbe:
            httpGet: { path: /livez, port: titan, scheme: HTTPS }
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /livez, port: titan, scheme: HTTPS }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: titan, scheme: HTTPS }
            periodSeconds: 5
          # Node's heap, which holds the state, may take half of the memory: docs/reference/limits.md
          resources:
            requests: { cpu: "1", memory: 2Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: certs, mountPath: /certs, readOnly: true }
            # A StatefulSet can't name a Secret for each pod, so each mounts its two files of a shared one.
            - { name: identities, mountPath: /identity/tls.crt, subPathExpr: $(TITAN_ID).crt, readOnly: true }
            - { name: identities, mountPath: /identity/tls.key, subPathExpr: $(TITAN_ID).key, readOnly: true }
      volumes:
        - name: certs
          secret:
            secretName: auction
            defaultMode: 0400
            items:
              - { key: ca.crt, path: ca.crt }
              - { key: tokens, path: tokens }
              - { key: auction.token, path: auction.token }
        - name: identities
          secret: { secretName: auction, defaultMode: 0400 }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 10Gi } }
