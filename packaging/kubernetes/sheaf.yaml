# Sheaf on Kubernetes: three servers as a StatefulSet, and a client on every node as a DaemonSet. docs/kubernetes.md has
# the commands that create the Secrets and the first token. `make packages` sets the version of the image.
apiVersion: v1
kind: Namespace
metadata:
  name: sheaf
  labels:
    pod-security.kubernetes.io/enforce: privileged # clients create containers and mounts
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
  name: sheaf-client
  namespace: sheaf
data:
  client.hcl: |
    name      = env("NODE_NAME")
    data_dir  = "/var/lib/sheaf"
    bind      = "0.0.0.0"
    advertise = env("POD_IP")
    join      = ["sheaf-servers.sheaf.svc:7612"]
    client {
      enabled = true
      reserve {
        memory = "1GiB" # for the other pods of the node, with the processors that they need
      }
      containerd {
        address = "/run/containerd/containerd.sock"
      }
    }
    tls {
      ca   = "/etc/sheaf/keys/ca.pem"
      cert = "/etc/sheaf/keys/global-client-${env("NODE_NAME")}.pem"
      key  = "/etc/sheaf/keys/global-client-${env("NODE_NAME")}-key.pem"
    }
    gossip {
      key_file = "/etc/sheaf/keys/gossip.key"
    }
    acl {
      enabled = true
    }
---
# The API, for users and programs in the cluster.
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
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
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
          # Root without capabilities: it owns the keys, which nobody else may read.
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
            defaultMode: 0400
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
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: sheaf-client
  namespace: sheaf
spec:
  selector:
    matchLabels:
      app: sheaf-client
  template:
    metadata:
      labels:
        app: sheaf-client
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 90
      hostPID: true # the agent finds the processes of its containers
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
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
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
              cpu: 100m
              memory: 128Mi
          securityContext:
            privileged: true
          volumeMounts:
            - name: configuration
              mountPath: /etc/sheaf.d
            - name: keys
              mountPath: /etc/sheaf/keys
            - name: state
              mountPath: /var/lib/sheaf
              mountPropagation: Bidirectional # containerd sees what the agent mounts for a task
            - name: containerd
              mountPath: /run/containerd
            - name: containerd-root
              mountPath: /var/lib/containerd # k3s: /var/lib/rancher/k3s/agent/containerd
              mountPropagation: HostToContainer
            - name: registries
              mountPath: /etc/containerd/certs.d
              readOnly: true
      volumes:
        - name: configuration
          configMap:
            name: sheaf-client
        - name: keys
          secret:
            secretName: sheaf-client
            defaultMode: 0400
        - name: state
          hostPath:
            path: /var/lib/sheaf # the same path as in the pod: containerd mounts it, too
            type: DirectoryOrCreate
        - name: containerd
          hostPath:
            path: /run/containerd # k3s: /run/k3s/containerd
            type: Directory
        - name: containerd-root
          hostPath:
            path: /var/lib/containerd # the same path as in the pod: the agent mounts snapshots by containerd's paths
            type: Directory
        - name: registries
          hostPath:
            path: /etc/containerd/certs.d # mirrors and CAs; k3s: /var/lib/rancher/k3s/agent/etc/containerd/certs.d
            type: DirectoryOrCreate
