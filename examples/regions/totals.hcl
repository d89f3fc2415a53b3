# Runs in each region. It counts a day's requests by their status, and publishes only those counts.

variable "logs" { default = "/srv/logs" }

job "totals" {
  periodic { cron = "0 2 * * *" }
  parameter "day" { default = "${schedule.previous_date}" }

  input "logs" { source = "${var.logs}/${param.day}" }
  split { glob = "*.log" }
  shell = "sed '/^#/d' ${item.path} > requests/${item.name}"
  output "requests" {}

  reduce "count" {
    shell = "awk '{ n[$2]++ } END { for (s in n) print s, n[s] }' requests/* | sort > total/statuses"
    output "total" {}
  }

  publish {
    to      = "s3://lake/totals/${param.day}/${job.region}"
    outputs = ["total"]
    latest  = true
  }
}
