# line 1, Job.Tasks[0].Resources: no Memory: the task may use the memory that its node has free, but only 128MiB under a quota of memory
job "hello" {
  count  = 2
  compat = ["bacalhau"]

  task "main" {
    driver = "containerd"

    config {
      args          = ["echo", "hello"]
      image         = "docker.io/library/busybox"
      writable_root = true
    }
  }
}
