# Makes thumbnails of the photos of two volumes. One glob selects from both.

job "volumes" {
  input "photos" {
    source = "photos"
    mount  = "/input_images/photos"
  }
  input "scans" {
    source = "scans"
    mount  = "/input_images/scans"
  }

  split {
    base_path  = "/input_images/"
    glob       = "*/image*.jpg"
    batch_size = 2
  }

  task "resize" {
    driver = "containerd"
    config {
      image      = "docker.io/dpokidov/imagemagick:7.1.0-47-ubuntu"
      entrypoint = ["sh", "-c"]
      # mogrify does not expand patterns for folders, so a shell does.
      args = ["mogrify -resize 100x100 -path /outputs /input_images/*/*.jpg"]
    }
    resources {
      memory = "512MiB"
    }
  }

  output "thumbs" {
    path = "/outputs"
  }
}
