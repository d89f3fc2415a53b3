// Package exec is the task driver for plain programs. As root it runs each execution in a cgroup with its
// limits, and in a mount namespace (view.go) with its inputs and outputs at their paths. An unprivileged driver has neither, and its
// programs find their files through variables. An [Isolation] hides the agent's files, and may give programs users of their own.
//
// An execution's processes end with it, whatever they do to escape: they are killed through their cgroup or,
// unprivileged, as descendants of this process (orphans.go). They also end with the driver. If that is killed,
// a guard process (guard.go) ends them, and Recover ends what the guard has missed.
//
// Launching is the hot path. Each running execution has a thread (slot.go) that lives in a cgroup, forks the
// program, reads its pipes and waits for it. Launching creates no file, no goroutine and no cgroup.
package exec

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/drivers/cgroup"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/sheaf"
)

type config struct {
	Command string   `json:"command"`
	Args    []string `json:"args"`
	WorkDir string   `json:"work_dir"` // if set, the task runs in place
}

func parseConfig(data []byte) (*config, error) {
	c := &config{}
	if err := drivers.DecodeConfig("exec", data, c); err != nil {
		return nil, err
	}
	if c.Command == "" {
		return nil, sheaf.Invalid.New("driver \"exec\" has no command").WithField("config.command").
			WithHint(`set command = "…", a path or a name in PATH`)
	}
	for i, s := range append([]string{c.Command}, c.Args...) {
		if strings.IndexByte(s, 0) >= 0 {
			field := "config.command"
			if i > 0 {
				field = fmt.Sprintf("config.args[%d]", i-1)
			}
			return nil, sheaf.Invalid.Errorf("%q contains a NUL byte", s).WithField(field).WithHint("no program can be given one")
		}
	}
	return c, nil
}

// Local configures a driver that shares its process with a local agent.
type Local struct {
	Shell *localexec.Shell // may be nil
}

// shell returns the caller's settings, or nil.
func (d *Driver) shell() *localexec.Shell {
	if d.Local == nil {
		return nil
	}
	return d.Local.Shell
}

// Driver is the exec driver.
type Driver struct {
	// TempDir is the parent of the directories for the programs' temporary files; "" is the system's.
	TempDir string

	// Local is set if the driver runs in the process of a local agent.
	Local *Local

	// Guard is the agent's binary, which calls [GuardMain] and trace.Main. Without it, only Recover ends the tasks of a killed driver,
	// and none is traced.
	Guard string

	// Runtime, if set before the first use, starts the programs.
	Runtime Runtime

	// RuntimeHasDaemon means that the Runtime's command only requests a container, whose processes the driver cannot see. The driver
	// neither signals nor measures that command, and lets it outlive this process, so that it can always remove its container.
	RuntimeHasDaemon bool

	// WithoutCgroups, if set before the first use, makes the driver follow processes as it does without root.
	WithoutCgroups bool

	views     *viewCache // nil if this process cannot mount
	isolation *Isolation // nil without one

	mu        sync.Mutex
	area      *cgroup.Area // nil before the first use, or if there is none
	areaErr   error
	areaOwner string
	stateDir  string        // from the last Recover
	roots     *scratchRoots // nil before the first use
}

var _ drivers.Driver = (*Driver)(nil)

// New creates the driver. It starts nothing.
func New() *Driver { return &Driver{views: newViewCache(), areaOwner: cgroup.Owner("exec", "")} }

// cgroups returns the driver's area, and creates it at the first use.
func (d *Driver) cgroups() (*cgroup.Area, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.area != nil || d.areaErr != nil {
		return d.area, d.areaErr
	}
	tree, err := d.findCgroups()
	if err == nil {
		d.area, err = tree.Area(d.areaOwner)
	}
	d.areaErr = err
	return d.area, err
}

func (d *Driver) findCgroups() (*cgroup.Tree, error) {
	if d.WithoutCgroups {
		return nil, errors.New("the runtime moves its containers to cgroups of its own")
	}
	return findCgroups()
}

// scratchRoots returns the parents of the slots' directories, and creates them at the first use.
func (d *Driver) scratchRoots() (*scratchRoots, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.roots == nil {
		var err error
		if d.roots, err = createRoots(d.stateDir, d.TempDir, d.areaOwner); err != nil {
			return nil, err
		}
	}
	return d.roots, nil
}

// cleanup removes the area and the slots' directories, so that a stopped driver leaves nothing on the machine.
// The next use creates them again.
func (d *Driver) cleanup() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.roots != nil {
		if err := d.roots.remove(); err != nil {
			slog.Warn("directories of executions not removed", "error", err)
		}
		d.roots = nil
	}
	if d.area == nil {
		return
	}
	if err := d.area.Remove(); err != nil {
		slog.Warn("cgroup not removed", "error", err)
	}
	d.area = nil
}

// Fingerprint always reports a healthy driver; its attributes list which limits are enforced.
func (d *Driver) Fingerprint(context.Context) (*driverpb.FingerprintResponse, error) {
	attrs := map[string]string{"driver.exec.cgroup": "none", "driver.exec.mounts": "none", "driver.exec.workers": "true",
		"driver.exec.samples": "true"}
	var missing []string
	if tree, err := d.findCgroups(); err == nil {
		attrs["driver.exec.cgroup"] = fmt.Sprintf("v%d", tree.Version())
	} else {
		missing = append(missing, "limits of memory and processes (need cgroup v1, or v2 and Linux 5.7, with write access)")
	}
	if d.Runtime != nil || d.views.canMount() {
		attrs["driver.exec.mounts"] = "private"
	} else {
		missing = append(missing, "private mounts and read-only inputs (need root and Linux 5.12)")
	}
	if d.canBind() {
		attrs["driver.exec.binds"] = "true"
	}
	if len(missing) > 0 {
		attrs["driver.exec.missing"] = strings.Join(missing, "; ")
	}
	r := &driverpb.FingerprintResponse{Name: "exec", Healthy: true, Attributes: attrs}
	if d.isolation != nil {
		d.describeIsolation(r)
	}
	return r, nil
}

// Prepare checks the config. It cannot check that the command exists: the command may come with the inputs.
func (d *Driver) Prepare(_ context.Context, req *driverpb.PrepareRequest) (*driverpb.PrepareResponse, error) {
	if _, err := parseConfig(req.GetConfigJson()); err != nil {
		return nil, err
	}
	return &driverpb.PrepareResponse{Handle: req.GetRun()}, nil
}

// Release closes the views that were cached for a run.
func (d *Driver) Release(_ context.Context, handle string) error {
	d.views.release(handle)
	return nil
}

// Recover terminates all leftovers of an earlier driver with the same state directory, and those of this user's
// killed drivers in TempDir. No execution outlives its driver.
func (d *Driver) Recover(_ context.Context, req *driverpb.RecoverRequest) (*driverpb.RecoverResponse, error) {
	_ = os.MkdirAll(req.GetStateDir(), rootMode) // it names the cgroups; createRoots reports an error
	owner := cgroup.Owner("exec", req.GetStateDir())
	d.mu.Lock()
	if owner != d.areaOwner {
		d.areaOwner, d.area, d.areaErr = owner, nil, nil
	}
	d.stateDir = req.GetStateDir()
	d.mu.Unlock()
	// Without cgroups the kernel ended the programs with their driver, and removeStaleRoots ends their leftover
	// processes.
	if area, err := d.cgroups(); err == nil {
		if _, err := area.KillAll(); err != nil {
			return nil, fmt.Errorf("kill the processes of an earlier agent: %w", err)
		}
	}
	d.cleanup()
	if err := errors.Join(removeStaleRoots(req.GetStateDir(), owner), removeAbandoned(d.TempDir)); err != nil {
		slog.Warn("files of earlier executions not removed", "error", err)
	}
	return &driverpb.RecoverResponse{}, nil
}

// devNull is every program's stdin.
var devNull = sync.OnceValues(func() (*os.File, error) { return os.Open(os.DevNull) })
