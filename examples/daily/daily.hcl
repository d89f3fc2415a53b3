# Each day's sales by product, as shares of that day's total. The branches "products" and "total" join in "shares".

variable "sales" {
  description = "URL of the folder that has a folder of CSV files for each day"
}

variable "reports" {
  description = "URL of the folder that gets a folder for each day"
}

job "load" {
  periodic { cron = "0 3 * * *" }
  parameter "day" { default = "${schedule.previous_date}" }
  input "tills" { source = "${var.sales}/${param.day}/" }
  shell = "cat tills/*.csv > rows/all.csv"
  output "rows" {}
}

job "products" {
  parameter "day" { from = "rows" }
  input "rows" { source = "job://load/rows" }
  shell = <<-EOT
    awk -F, '{ sum[$1] += $2 } END { for (p in sum) print p "," sum[p] }' rows/all.csv | sort > sums/products.csv
  EOT
  output "sums" {}
}

job "total" {
  parameter "day" { from = "rows" }
  input "rows" { source = "job://load/rows" }
  shell = <<-EOT
    awk -F, '$2 !~ /^[0-9]+$/ { print "invalid amount: " $0 > "/dev/stderr"; exit 1 }
      { sum += $2 } END { print sum }' rows/all.csv > sums/total
  EOT
  output "sums" {}
}

job "shares" {
  parameter "day" { from = "products" }
  input "products" { source = "job://products/sums" }
  input "total" { source = "job://total/sums" }
  shell = <<-EOT
    awk -F, -v total="$(cat total/total)" '{ printf "%s,%.0f\n", $1, 100 * $2 / total }' products/products.csv > report/shares.csv
  EOT
  output "report" {}
  publish {
    to     = "${var.reports}/${param.day}"
    latest = true
  }
}
