package regions

import "fmt"

// noopJob returns a job whose partitions take a tenth of a second and write a short file.
func noopJob(partitions int) string {
	return fmt.Sprintf(`
job "noop" {
  count = %d
  task "noop" {
    driver = "mock"
    config {
      duration = "100ms"
      outputs  = { "/out/done" = "yes" }
    }
  }
  output "out" {
    path  = "/out"
    merge = "concat"
  }
}`, partitions)
}
