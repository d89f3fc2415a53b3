# Makes thumbnails with ImageMagick, two photos to a container.

job "thumbnails" {
  input "photos" {
    source = "photos" # a folder beside this file
    mount  = "/input_images"
  }

  split {
    base_path  = "/input_images/"
    glob       = "image*.jpg"
    batch_size = 2
  }

  task "resize" {
    driver = "containerd"
    config {
      image      = "docker.io/dpokidov/imagemagick:7.1.0-47-ubuntu"
      entrypoint = ["mogrify"]
      # A container sees only the photos of its partition. mogrify expands the
      # pattern itself.
      args = ["-resize", "100x100", "-path", "/outputs", "/input_images/*.jpg"]
    }
    resources {
      memory = "512MiB"
    }
  }

  output "thumbs" {
    path = "/outputs"
  }
}
