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
                args: [pool, join, -token-file, /join/token, -config, /join/env.hcl,
                  -config, /join/client.hcl$(printf ', "%s"' $SHEAF_JOIN_ARGS)]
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
      stringData: {env.hcl: "client {\n exec { inherit_env = true }\n}\n"} # tasks get the image's variables
      data: {token: $token, client.hcl: $(printf %s "$SHEAF_JOIN_CONFIG" | base64 | tr -d '\n')}
      END
    EOF

    # Each Job's state is followed by its pod's reason. After OOMKilled, the partitions of that node run alone.
    list = <<-EOF
      kubectl -n sheaf get jobs,pods -l "sheaf-group=$SHEAF_LAUNCH_GROUP" -o go-template='
        {{- range $job := .items}}{{if eq .kind "Job"}}{{.metadata.name}}
          {{- if .status.succeeded}} done{{else if .status.failed}} failed{{else if .status.ready}} running{{else}} queued{{end}}
          {{- range $.items}}{{if eq .kind "Pod"}}{{if eq (index .metadata.labels "job-name") $job.metadata.name}}
            {{- range .status.containerStatuses}}{{range .state}}{{with .reason}} {{.}}{{end}}{{end}}{{end}}
            {{- range .status.conditions}}{{if eq .type "PodScheduled"}}{{with .message}} {{.}}{{end}}{{end}}{{end}}
          {{- end}}{{end}}{{end}}
          {{- if .status.failed}} (see kubectl -n sheaf logs job/{{.metadata.name}})
          {{- else if not .status.active}} it has no pod (see kubectl -n sheaf describe job/{{.metadata.name}}){{end}}{{"\n"}}
        {{- end}}{{end}}'
    EOF

    # If the pod has just started, its client gets SIGTERM and leaves in order.
    cancel = "kubectl -n sheaf delete job --ignore-not-found $SHEAF_LAUNCH"
  }
}
