package containers

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/drivers/containerexec"
	"github.com/sheaf-run/agent/drivers/drivertest"
	"github.com/sheaf-run/agent/drivers/exec"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/engine"
)

// residueVariable names the image of drivertest's program. residue.txtar sets it, and runs this binary as the launcher's user.
const residueVariable = "SHEAF_TEST_RESIDUE_IMAGE"

// testBinary is a copy of this binary that every user can run.
var testBinary string

// setUpResidues provides what residue.txtar needs.
func setUpResidues(t *testing.T) {
	program, err := os.ReadFile(drivertest.Build(t, "linux", ""))
	check(t, err)
	push(t, "program", containerdtest.Build(t, containerdtest.Image{Files: map[string][]byte{"bin/program": program},
		Entrypoint: []string{"program"}}))
	self, err := os.Executable()
	check(t, err)
	testBinary = filepath.Join(harness.TempDir(t), "test")
	harness.Command{Binary: "install"}.MustRun(t, self, testBinary)
}

// testResidues runs drivertest's table of residues on the user's only launcher, with a driver that is set up as in a local agent.
func testResidues(t *testing.T, image string) {
	drivertest.RunPool(t, drivertest.Subject{
		New: func(t *testing.T) drivers.Driver {
			options := engine.Options{Progress: func(line string) { t.Log(line) }, Warn: func(message string) { t.Error(message) }}
			e, _, err := engine.Choose(t.Context(), nil, nil, options) // by SHEAF_ENGINE
			check(t, err)
			if e != nil {
				t.Cleanup(func() { e.Release(context.Background()) })
			}
			d := containerexec.New()
			d.Engine, d.Local = e, &exec.Local{}
			d.AllowOCIRuntime()
			return d
		},
		Config: func(t *testing.T, args ...string) []byte {
			config, err := json.Marshal(map[string]any{"image": image, "args": args})
			check(t, err)
			return config
		},
	})
}
