# Runs a program three times, without any input files.
# Run it:  agent job run -local -o results FILE

job "partitions" {
  # How many partitions there are, numbered from 0.
  count = 3

  task "say" {
    driver = "exec"
    config {
      command = "sh"
      # A task finds its context in variables, or in references such as
      # ${partition.count}, which are filled in when it starts.
      args = ["-c", <<-EOT
        echo "partition $SHEAF_PARTITION_INDEX of ${partition.count} in job $SHEAF_JOB_NAME, attempt $SHEAF_ATTEMPT"
        # The first attempt of partition 1 fails, to show a retry.
        [ "$SHEAF_PARTITION_INDEX $SHEAF_ATTEMPT" != "1 1" ]
      EOT
      ]
    }
    timeout = "10s"
  }

  retry {
    attempts = 3
  }
}
