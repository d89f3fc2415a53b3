package run

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/localagent"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/userfile"
	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/sheaf"
)

// The drivers of -image.
const (
	apptainer  = "apptainer"
	containerd = "containerd"
)

// imageFlags put the tasks into containers.
type imageFlags struct {
	text string

	image   string // with an absolute path
	archive string // the path, if the image is a file of this machine
	driver  string // "" without an image
}

func (f *imageFlags) bind(flags *pflag.FlagSet) {
	flags.StringVar(&f.text, "image", "", "run the command in this container `IMAGE`, with the target's Apptainer or containerd")
}

// checkImage parses -image, and chooses the runtime of a local run. For other targets the nodes may change that choice.
func (r *Runner) checkImage() error {
	f := &r.setupFlags.image
	switch {
	case f.text == "":
		return exit.Usagef("-image is empty\nname an image such as python:3.13, or docker-archive:FILE")
	case r.setupFlags.isSet():
		return exit.Usagef("-image and %s cannot be combined\ninstall the packages in the image", r.setupFlags.name())
	case strings.HasSuffix(f.text, ".sif"):
		return exit.Usagef("-image %q: SIF files are not supported\nname the image that it was built from", f.text)
	}
	f.image, f.driver = strings.TrimPrefix(f.text, "docker://"), apptainer
	if prefix, name, ok := sheaf.CutArchive(f.text); ok && !strings.Contains(name, "://") {
		var err error
		if f.archive, err = hostpath.Abs(userfile.ExpandHome(name)); err == nil {
			_, err = os.Stat(f.archive)
		}
		if err != nil {
			return exit.Usagef("-image %q: %v", f.text, errors.Unwrap(err))
		}
		f.image, r.setupFlags.paths = prefix+f.archive, []string{f.archive}
	} else if info, err := os.Stat(f.text); err == nil && !info.IsDir() && strings.Contains(f.text, ".t") { // .tar, .tgz
		return exit.Usagef("-image %q: it is a file\nwrite -image %s", f.text, output.ShellQuote("docker-archive:"+f.text))
	}
	if _, err := exec.LookPath(apptainer); err == nil || r.taskFlags.on != localName || r.outputFlags.dryRun {
		return nil
	}
	if _, err := os.Stat(schema.ContainerdSocket()); err != nil {
		return exit.Errorf(exit.Unplaced, "-image needs a container runtime: apptainer is not in PATH, and containerd is not at %s\n"+
			"install Apptainer, which needs no root, or load its module", output.Escape(schema.ContainerdSocket()))
	}
	r.useLocalContainerd()
	return nil
}

// chooseDriver returns the driver of the tasks, given the ready nodes of a cluster. Only Apptainer runs tasks in place.
func (r *Runner) chooseDriver(nodes []sheaf.Node) string {
	f := &r.setupFlags.image
	if f.driver == "" {
		return "exec"
	}
	counts := map[string]int{}
	for _, n := range nodes {
		for _, d := range n.Drivers {
			if d.Healthy && n.Status == sheaf.NodeReady {
				counts[d.Name]++
			}
		}
	}
	needsApptainer := r.remoteFlags.sharedFS || r.pieceFlags.pipe && counts[apptainer] > 0
	if !needsApptainer && counts[containerd] > counts[apptainer] {
		f.driver = containerd
	}
	return f.driver
}

// neededDrivers names the drivers of which a node needs one.
func (r *Runner) neededDrivers() string {
	if driver := r.setupFlags.image.driver; driver == "" || r.remoteFlags.sharedFS {
		return cmp.Or(driver, "exec")
	}
	return "apptainer or containerd"
}

// applyImage turns the exec task of a job into one of a container, which has the host's network like any other command.
func (r *Runner) applyImage(job *sheaf.Job, hostPaths []string) {
	f, t := &r.setupFlags.image, &job.Task
	if f.driver == "" {
		return
	}
	t.Driver, t.Network = f.driver, sheaf.NetworkHost
	t.Config["image"], t.Config["entrypoint"] = sheaf.EscapeTemplate(f.image), []any{t.Config["command"]}
	delete(t.Config, "command")
	var list []any
	for _, p := range hostPaths {
		list = append(list, sheaf.EscapeTemplate(p))
	}
	if list != nil {
		t.Config["host_paths"] = list
	}
}

// imageEnv adds the variables that a container gets from the caller, as tasks on other machines do.
func (r *Runner) imageEnv(env map[string]string) (map[string]string, error) {
	if r.setupFlags.image.driver == "" {
		return env, nil
	}
	merged, err := r.forwardedEnv()
	if err != nil {
		return nil, err
	}
	maps.Copy(merged, r.command.Functions())
	for name, value := range merged {
		merged[name] = sheaf.EscapeTemplate(value)
	}
	maps.Copy(merged, env)
	return merged, nil
}

// hostPaths returns the directories outside the working directory that containers in place need.
func (r *Runner) hostPaths() ([]string, error) {
	if r.setupFlags.image.driver == "" || r.uploadsFiles() {
		return nil, nil
	}
	set, err := newBindSet()
	if err != nil {
		return nil, err
	}
	set.add(r.outputFlags.dir)
	for _, name := range r.resumeFlags.shared() {
		set.add(name)
	}
	if r.pieces != nil {
		set.add(r.pieces.Dir())
	}
	if r.state != nil && r.failureFlags.checkpoint && r.taskFlags.on != clusterName {
		set.add(r.state.Path)
	}
	for item := 0; r.pieces == nil && item < r.list.Len(); item++ {
		for _, file := range r.list.Files(item) {
			set.add(file)
		}
	}
	fixed, _ := r.command.Names()
	for _, name := range fixed {
		if !filepath.IsAbs(name.Text) { // others are the image's
			set.add(name.Text)
		}
	}
	if len(set.paths) > maxBinds {
		return nil,
			exit.Usagef("-image: the files are in more than %d directories outside this one\nname a directory above them with -with",
				maxBinds)
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(set.paths)), func(p string) bool { return p == set.cwd }), nil
}

// useLocalContainerd makes this machine's containerd the target. Its tasks get copies, as on a cluster, so that the user owns the files
// that they write whoever the image's user is.
func (r *Runner) useLocalContainerd() {
	t := r.newTemporaryTarget(func(ctx context.Context, _ *localagent.Agent, ready func()) error {
		ready()
		<-ctx.Done()
		return ctx.Err()
	})
	t.temporary.driver = containerd
	r.target, r.taskFlags.on, r.remoteFlags.sharedFS, r.setupFlags.image.driver = t, containerd, false, containerd
}
