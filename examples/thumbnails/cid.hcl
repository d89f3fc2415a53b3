# Makes thumbnails of the photos in an IPFS directory. Every block is verified.
# Run it:  agent job run -var source=ipfs://CID -o results FILE

variable "source" {
  description = "ipfs://CID, which the clients read through their gateways, or car:///PATH#CID"
  default     = "ipfs://bafybeicy4dxlehcw5e4qiywm25gtqrf6wk2dvz467d2kjyxda7fbqshiqu"
}

job "from-cid" {
  input "photos" {
    source = var.source
    mount  = "/input_images"
  }

  split {
    glob       = "image*.jpg"
    batch_size = 2
  }

  task "resize" {
    driver = "containerd"
    config {
      image      = "docker.io/dpokidov/imagemagick:7.1.0-47-ubuntu"
      entrypoint = ["mogrify"]
      args       = ["-resize", "100x100", "-path", "/outputs", "/input_images/*.jpg"]
    }
    resources {
      memory = "512MiB"
    }
  }

  output "thumbs" {
    path = "/outputs"
  }
}
