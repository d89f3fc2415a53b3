# Runs a Python script in WebAssembly, once for each text.

job "python" {
  input "texts" {
    source = "texts"
    mount  = "/texts"
  }
  input "scripts" {
    source    = "scripts"
    mount     = "/scripts"
    broadcast = true # every partition sees all of it
  }

  split {
    base_path = "/texts"
    glob      = "*.txt"
    each      = true
  }

  task "count" {
    driver = "wasm"
    config {
      module = "python.wasm"
      args   = ["/scripts/words.py", "${item.path}"]
    }
    resources {
      memory = "256MiB"
    }
  }
}
