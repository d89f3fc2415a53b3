# line 4, Tasks[0].Resources: no Memory: the task may use the memory that its node has free, but only 128MiB under a quota of memory
# line 4, Tasks[0].Network.Type: no type means a bridge to the network there: the task gets the host's network; set `network = "none"` if it needs none
# line 13, Tasks[0].InputSources[0].Source.Params.Partition.Type: objects are spread in the order of their names, in parts of nearly equal bytes, instead of by a hash
# line 13, Tasks[0].InputSources[0].Source.Params.Partition.StartIndex: has no equivalent here and was left out
# line 13, Tasks[0].InputSources[0].Source.Params.Partition.EndIndex: has no equivalent here and was left out
# line 13, Tasks[0].InputSources[0].Source.Params.Partition.DateFormat: has no equivalent here and was left out
job "by-object" {
  compat = ["bacalhau"]

  input "input" {
    source = "s3://logs/app/"
    mount  = "/in"
  }

  split {
    glob       = "/**"
    partitions = 4
  }

  task "main" {
    driver = "containerd"

    config {
      image         = "ghcr.io/acme/tool:1"
      writable_root = true
    }
    network = "host"
  }

  output "out" {
    path  = "/out"
    merge = "none"
  }
}
