package command

import "testing"

const longReduceJob = `job "j" {
  count = 1
  task "t" {
    driver = "exec"
    config { command = "true" }
  }
  output "out" { path = "/out" }
  reduce "sum" {
    task "wait" {
      driver = "exec"
      config {
        command = "sleep"
        args    = ["600"]
      }
    }
    output "total" { path = "/total" }
  }
}`

// TestStatusNamesNodes: a status had only the IDs of nodes.
func TestStatusNamesNodes(t *testing.T) {
	startDev(t)
	wantOutput(t, "", "job", "run", "-detach", "-id", "r", writeFile(t, t.TempDir()+"/j.hcl", longReduceJob))
	awaitOutput(t, "attempt 1 on node dev (", "job", "status", "r")
}
