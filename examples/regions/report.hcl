# Runs in one region. It adds the totals of all regions, as soon as each has published a day.

variable "poll" { default = "1m" }

# Starts each day, so that the report knows which days to wait for.
job "due" {
  periodic { cron = "0 3 * * *" }
  parameter "day" { default = "${schedule.previous_date}" }
  keep  = 30
  shell = "echo ${param.day} > day/day"
  output "day" {}
}

job "report" {
  parameter "day" { from = "day" }
  input "day" { source = "job://due/day" }
  input "eu" {
    source = "s3://lake/totals/${param.day}/eu"
    latest = true
  }
  input "us" {
    source = "s3://lake/totals/${param.day}/us"
    latest = true
  }
  trigger {
    on_change = ["day", "eu", "us"]
    poll      = var.poll
  }

  shell = "awk '{ n[$1] += $2 } END { for (s in n) print s, n[s] }' eu/total/statuses us/total/statuses | sort > report/statuses"
  output "report" {}

  publish {
    to     = "s3://lake/report/${param.day}"
    latest = true
  }
}
