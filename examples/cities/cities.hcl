# Adds up the inhabitants of cities. The glob decides what one task sees.

variable "glob" {
  default = "/*"
}

job "cities" {
  reuse = true

  input "states" {
    source = "states" # a folder beside this file
  }

  split {
    glob = var.glob
  }

  shell = <<-EOT
    sum=0
    for city in states/*/*; do sum=$((sum + $(cat "$city"))); done
    echo $sum in $(basename -a states/*/*)
  EOT
}
