# Runs a Python script in WebAssembly, once for each text.

job "python" {
  input "texts" { source = "texts" }
  input "lib" { # the standard library and the packages; at /lib, where Python looks
    source    = "lib"
    broadcast = true
  }
  split { glob = "*.txt" }
  task "count" {
    driver = "wasm"
    config {
      module = "python.wasm"
      args   = ["words.py"] # beside this file
    }
  }
}
