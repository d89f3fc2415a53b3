# Runs two partitions in Europe and one in America.

job "greetings" {
  shell = "echo partition ${partition.index} on ${node.name}"

  multiregion {
    region "eu" {
      count = 2
    }
    region "us" {
      count = 1
    }
  }
}
