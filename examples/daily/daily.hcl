# Each day's sales by product, as shares of that day's total and in dollars. "shares" joins the branches "products" and
# "total" with the daily "rates" and the weekly "catalog".

variable "feeds" {
  description = "URL of the folder with sales/, rates/ and catalog/, which each have a folder for each date"
}

variable "reports" {
  description = "URL of the folder that gets a folder for each day"
}

job "load" {
  periodic { cron = "0 3 * * *" }
  parameter "day" { default = "${schedule.previous_date}" }
  input "tills" { source = "${var.feeds}/sales/${param.day}/" }
  shell = "cat tills/*.csv > rows/all.csv"
  output "rows" {}
}

job "rates" {
  periodic { cron = "0 4 * * *" }
  parameter "day" { default = "${schedule.previous_date}" }
  input "bank" { source = "${var.feeds}/rates/${param.day}/" }
  shell = "cat bank/usd > rate/usd"
  output "rate" {}
}

# A lookup: each day reads the catalog of the last Monday.
job "catalog" {
  periodic { cron = "0 2 * * 1" }
  parameter "day" { default = "${schedule.date}" }
  input "lists" { source = "${var.feeds}/catalog/${param.day}/" }
  shell = "cat lists/*.csv > groups/all.csv"
  output "groups" {}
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
  input "rate" { source = "job://rates/rate" }
  input "groups" { source = "job://catalog/groups" }
  shell = <<-EOT
    awk -F, -v total="$(cat total/total)" -v rate="$(cat rate/usd)" '
      FILENAME ~ /^groups/ { group[$1] = $2; next }
      { printf "%s,%s,%.0f%%,%.2f\n", $1, group[$1], 100 * $2 / total, $2 * rate }
    ' groups/all.csv products/products.csv > report/shares.csv
  EOT
  output "report" {}
  publish {
    to     = "${var.reports}/${param.day}"
    latest = true
  }
}
