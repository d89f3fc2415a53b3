# A pool whose nodes are Kubernetes Jobs. Set the image, which has your programs and the agent (docs/kubernetes.md). Then:
#   agent pool apply pool.hcl && agent pool run kubernetes -server sheaf.sheaf.svc:7611
pool "kubernetes" {
  max = 20

  node { # keep it equal to the resources below
    cores  = 2
    memory = "4GiB"
    # device "nvidia.com/gpu" { count = 1 }, with nvidia.com/gpu: 1 among the limits below
  }

  launcher "command" {
    # The token goes from stdin into a secret, which is deleted with its Job.
    start = <<-EOF
      token=$(base64 | tr -d '\n')
      uid=$(kubectl -n sheaf create -o jsonpath='{.metadata.uid}' -f - <<END
      apiVersion: batch/v1
      kind: Job
      metadata: {name: $SHEAF_LAUNCH, labels: {sheaf-group: $SHEAF_LAUNCH_GROUP}}
      spec:
        backoffLimit: 0
        ttlSecondsAfterFinished: 600
        template:
          metadata: {labels: {sheaf-group: $SHEAF_LAUNCH_GROUP}}
          spec:
            restartPolicy: Never
            automountServiceAccountToken: false
            terminationGracePeriodSeconds: 60 # 20 s for tasks, the rest for their results and checkpoints
            securityContext: {runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, seccompProfile: {type: RuntimeDefault}}
            containers:
              - name: client
                image: registry.example.org/tasks:1
                command: [/usr/bin/agent]
                args: [pool, join, -token-file, /join/token, -config, /join/client.hcl$(printf ', "%s"' $SHEAF_JOIN_ARGS)]
                resources: {limits: {cpu: "2", memory: 4Gi}}
                env: [{name: HOME, value: /tmp}]
                securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
                volumeMounts: [{name: join, mountPath: /join}, {name: scratch, mountPath: /tmp}]
            volumes: [{name: join, secret: {secretName: $SHEAF_LAUNCH}}, {name: scratch, emptyDir: {}}]
      END
      )
      kubectl -n sheaf create -f - <<END || { kubectl -n sheaf delete job "$SHEAF_LAUNCH"; exit 1; }
      apiVersion: v1
      kind: Secret
      metadata:
        name: $SHEAF_LAUNCH
        ownerReferences: [{apiVersion: batch/v1, kind: Job, name: $SHEAF_LAUNCH, uid: "$uid"}]
      data: {token: $token, client.hcl: $(printf %s "$SHEAF_JOIN_CONFIG" | base64 | tr -d '\n')}
      END
    EOF

    list = <<-EOF
      kubectl -n sheaf get jobs -l "sheaf-group=$SHEAF_LAUNCH_GROUP" -o go-template='{{range .items}}{{.metadata.name}}
        {{- if .status.succeeded}} done{{else if .status.failed}} failed see kubectl -n sheaf logs job/{{.metadata.name}}
        {{- else if .status.ready}} running{{else}} queued{{end}}{{"\n"}}{{end}}'
    EOF

    # If the pod has just started, its client gets SIGTERM and leaves in order.
    cancel = "kubectl -n sheaf delete job --ignore-not-found $SHEAF_LAUNCH"
  }
}
