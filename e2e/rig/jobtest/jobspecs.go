package jobtest

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// Jobspec writes a jobspec to a file in a new directory, and returns its path.
func Jobspec(t testing.TB, hcl string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "job.hcl")
	harness.WriteFile(t, path, hcl)
	return path
}

// ShellJob returns a job of n partitions that run a shell script, with additional blocks.
func ShellJob(name string, n int, script, blocks string) string {
	return fmt.Sprintf(`
job %q {
  count = %d
  %s
  task "script" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", <<-E
        %s
      E
      ]
    }
  }
}`, name, n, blocks, strings.ReplaceAll(strings.ReplaceAll(script, "${", "$${"), "%{", "%%{"))
}

// OutBlock declares the output "out".
const OutBlock = `output "out" {
    path = "/out"
  }`

// OneCopy is the setting of a job whose outputs stay only on the clients that made them.
const OneCopy = "copies = 1"

// WaitForFile returns a script that waits for a file.
func WaitForFile(gate string) string { return "while [ ! -e " + gate + " ]; do sleep 0.02; done" }

// CopyJob returns a job that copies the objects of the bucket data to a path in the bucket results.
func CopyJob(driver, config string, batch int, to string) string {
	return fmt.Sprintf(`job "copy" {
  input "in" {
    source = "s3://data/in/"
    mount  = "/in"
  }
  split {
    glob       = "/*/*.txt"
    batch_size = %d
  }
  task "copy" {
    driver = %q
    config {
      %s
    }
  }
  output "out" {
    path = "/out"
  }
  publish {
    to = "s3://results/%s"
  }
}`, batch, driver, config, to)
}
