# Runs a WebAssembly module over batches of files, in a sandbox that sees its
# own files and no others, without a network.
# Build one with Go:  GOOS=wasip1 GOARCH=wasm go build -o task.wasm main.go
# Run it:             agent job run -local -o results FILE

job "wasm" {
  input "texts" {
    source = "texts" # a folder beside this file
    mount  = "/texts"
  }

  split {
    glob      = "/*.txt"
    max_bytes = "64MiB" # a partition is closed before it would grow past this
  }

  task "upper" {
    driver = "wasm"
    config {
      module = "task.wasm" # beside this file
      args   = ["/texts", "/out"]
    }
    resources {
      memory = "256MiB"
    }
    timeout = "5m"
  }

  output "out" {
    path = "/out"
  }
}
