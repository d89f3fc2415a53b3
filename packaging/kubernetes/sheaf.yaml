# Sheaf on Kubernetes: three servers, and a client that stores data. Tasks run in the pods of pool.hcl or keda.yaml.
# docs/kubernetes.md has the commands that create the Secrets and the first token. `make packages` sets the version of the image.
apiVersion: v1
kind: Namespace
metadata:
  name: sheaf
  labels:
    pod-security.kubernetes.io/warn: restricted
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: sheaf-server
  namespace: sheaf
data:
  server.hcl: |
    name      = env("POD_NAME")
    data_dir  = "/var/lib/sheaf"
    bind      = "0.0.0.0"
    advertise = env("POD_IP")
    join = [
      "sheaf-server-0.sheaf-servers.sheaf.svc:7612",
      "sheaf-server-1.sheaf-servers.sheaf.svc:7612",
      "sheaf-server-2.sheaf-servers.sheaf.svc:7612",
    ]
    server {
      enabled          = true
      bootstrap_expect = 3
      secrets_key_file = "/etc/sheaf/keys/secrets.key"
    }
    tls {
      ca   = "/etc/sheaf/keys/ca.pem"
      cert = "/etc/sheaf/keys/global-server-${env("POD_NAME")}.pem"
      key  = "/etc/sheaf/keys/global-server-${env("POD_NAME")}-key.pem"
    }
    gossip {
      key_file = "/etc/sheaf/keys/gossip.key"
    }
    acl {
      enabled = true
    }
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: sheaf-store
  namespace: sheaf
data:
  client.hcl: |
    name      = env("POD_NAME")
    data_dir  = "/var/lib/sheaf"
    bind      = "0.0.0.0"
    advertise = env("POD_IP")
    join      = ["sheaf-servers.sheaf.svc:7612"]
    client {
      enabled = true
      drivers = []
    }
    tls {
      ca   = "/etc/sheaf/keys/ca.pem"
      cert = "/etc/sheaf/keys/global-client-${env("POD_NAME")}.pem"
      key  = "/etc/sheaf/keys/global-client-${env("POD_NAME")}-key.pem"
    }
    gossip {
      key_file = "/etc/sheaf/keys/gossip.key"
    }
    acl {
      enabled = true
    }
---
# The API, and the port that transient clients dial. Unlike the addresses of pods, this one lasts as long as a join token.
apiVersion: v1
kind: Service
metadata:
  name: sheaf
  namespace: sheaf
spec:
  selector:
    app: sheaf-server
  ports:
    - name: https
      port: 7610
    - name: rpc
      port: 7611
---
# The addresses of the servers, also before they are ready: they wait for each other.
apiVersion: v1
kind: Service
metadata:
  name: sheaf-servers
  namespace: sheaf
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: sheaf-server
  ports:
    - name: gossip
      port: 7612
---
# Two of three servers must run.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: sheaf-server
  namespace: sheaf
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: sheaf-server
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: sheaf-server
  namespace: sheaf
spec:
  serviceName: sheaf-servers
  replicas: 3
  podManagementPolicy: Parallel # the first server waits for the others
  selector:
    matchLabels:
      app: sheaf-server
  template:
    metadata:
      labels:
        app: sheaf-server
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 90
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        runAsGroup: 65534
        fsGroup: 65534 # may read the keys, and write the volume
        fsGroupChangePolicy: OnRootMismatch
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app: sheaf-server
      containers:
        - name: agent
          image: ghcr.io/sheaf-run/agent:VERSION
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
          ports:
            - name: https
              containerPort: 7610
            - name: rpc
              containerPort: 7611
            - name: gossip
              containerPort: 7612
            - name: gossip-udp
              containerPort: 7612
              protocol: UDP
          livenessProbe:
            httpGet:
              path: /livez
              port: https
              scheme: HTTPS
            initialDelaySeconds: 30
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: https
              scheme: HTTPS
            timeoutSeconds: 5
          resources:
            requests:
              cpu: "1"
              memory: 1Gi
            limits:
              cpu: "4"
              memory: 8Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
            seccompProfile:
              type: RuntimeDefault
          volumeMounts:
            - name: configuration
              mountPath: /etc/sheaf.d
            - name: keys
              mountPath: /etc/sheaf/keys
            - name: state
              mountPath: /var/lib/sheaf
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: configuration
          configMap:
            name: sheaf-server
        - name: keys
          secret:
            secretName: sheaf-server
            defaultMode: 0440
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
---
apiVersion: v1
kind: Service
metadata:
  name: sheaf-store
  namespace: sheaf
spec:
  clusterIP: None
  selector:
    app: sheaf-store
---
# The lasting client. It runs no tasks, and keeps all uploads, results and logs on its volume.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: sheaf-store
  namespace: sheaf
spec:
  serviceName: sheaf-store
  replicas: 1
  selector:
    matchLabels:
      app: sheaf-store
  template:
    metadata:
      labels:
        app: sheaf-store
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 90
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        runAsGroup: 65534
        fsGroup: 65534 # may read the keys, and write the volume
        fsGroupChangePolicy: OnRootMismatch
      containers:
        - name: agent
          image: ghcr.io/sheaf-run/agent:VERSION
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
          ports:
            - name: https
              containerPort: 7610
            - name: rpc
              containerPort: 7611
            - name: gossip
              containerPort: 7612
            - name: gossip-udp
              containerPort: 7612
              protocol: UDP
          livenessProbe:
            httpGet:
              path: /livez
              port: https
              scheme: HTTPS
            initialDelaySeconds: 30
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: https
              scheme: HTTPS
            timeoutSeconds: 5
          resources:
            requests:
              cpu: 500m
              memory: 1Gi
            limits:
              cpu: "4"
              memory: 8Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
            seccompProfile:
              type: RuntimeDefault
          volumeMounts:
            - name: configuration
              mountPath: /etc/sheaf.d
            - name: keys
              mountPath: /etc/sheaf/keys
            - name: state
              mountPath: /var/lib/sheaf
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: configuration
          configMap:
            name: sheaf-store
        - name: keys
          secret:
            secretName: sheaf-store
            defaultMode: 0440
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 100Gi
