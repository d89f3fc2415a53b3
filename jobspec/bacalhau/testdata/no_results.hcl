# line 3, Tasks[0].Resources: no Memory: the task may use the memory that its node has free, but only 128MiB under a quota of memory
# line 3, Tasks[0].Network.Type: no type means a bridge to the network there: the task gets the host's network; set `network = "none"` if it needs none
# line 5, Tasks[0].Publisher: there are no ResultPaths to publish: `agent job logs` has what the task printed
job "no-results" {
  compat = ["bacalhau"]

  task "main" {
    driver = "containerd"

    config {
      image         = "ghcr.io/acme/tool:1"
      writable_root = true
    }
    network = "host"
  }
}
