package request

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/uptodate"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// The drivers that run the tasks of a command.
const (
	Exec       = "exec"
	Apptainer  = "apptainer"
	Containerd = "containerd"
)

// Image puts the tasks into containers.
type Image struct {
	Name    string // with an absolute path, if it is an archive
	Archive string // the path, if the image is a file of this machine
	// Driver is the runtime of this machine for a local run, and otherwise Apptainer. The nodes of a cluster may change that choice.
	Driver string
	// WritableRoot lets each task change the image's files.
	WritableRoot bool
	// Engine is set if Docker or Podman starts the containers of a local run. ID is then the identity of its image.
	Engine *localagent.Engine
	ID     string

	text string
}

func (f *Image) bind(flags *pflag.FlagSet) {
	flags.StringVar(&f.text, "image", "", "run the command in this container `IMAGE`, with Docker, Podman, Apptainer or containerd")
	flags.BoolVar(&f.WritableRoot, "writable-root", false, "with -image, let each task change the image's files; the changes end with it")
}

// IsSet reports whether tasks run in containers.
func (f *Image) IsSet() bool { return f.Driver != "" }

// checkImage parses -image, and chooses the runtime of a local run.
func (r *Request) checkImage(ctx context.Context, ui *output.UI) error {
	f := &r.Image
	switch {
	case f.text == "":
		return exit.Usagef("-image is empty\nname an image such as python:3.13, or docker-archive:FILE")
	case r.Software.IsSet():
		return exit.Usagef("-image and %s cannot be combined\ninstall the packages in the image", r.Software.Flag())
	case strings.HasSuffix(f.text, ".sif"):
		return exit.Usagef("-image %q: SIF files are not supported\nname the image that it was built from", f.text)
	}
	if err := f.parseName(); err != nil {
		return err
	}
	f.Driver = Apptainer
	switch {
	case !r.On.Local, r.Jobspec.File != "": // the agent of a jobspec chooses for all its images
	case !r.Output.DryRun:
		return r.chooseRuntime(ctx, ui)
	case r.Resume.Mode != uptodate.All: // the image's ID decides what is done
		_ = r.chooseRuntime(ctx, ui) // a dry run needs no runtime
		f.Driver = Apptainer
	}
	return nil
}

// chooseRuntime chooses what starts the containers of a local run.
func (r *Request) chooseRuntime(ctx context.Context, ui *output.UI) (err error) {
	f := &r.Image
	_, err = exec.LookPath(Apptainer)
	hasApptainer := err == nil
	if !hasApptainer && schema.CanUseContainerd(ctx) {
		f.Driver = Containerd
	}
	if f.Engine, err = localagent.ChooseEngine(ctx, ui, f.Driver, []string{f.Name}, r.Output.DryRun); err != nil {
		return err
	}
	switch {
	case f.Engine != nil && r.Tasks.GPUs > 0:
		return exit.Errorf(exit.Unplaced, "-image with -gpus needs Apptainer or containerd, and %s would run this image\n"+
			"install Apptainer, which needs no root, and name an archive or an image in a registry", f.Engine.Program)
	case f.Engine != nil:
		f.Driver = Apptainer
		return f.findID(ctx)
	case hasApptainer, f.Driver == Containerd:
	case schema.FindOCIRuntime() == "":
		return exit.Errorf(exit.Unplaced,
			"-image needs a container runtime: apptainer, runc and crun are not in PATH, and you cannot use containerd at %s\n"+
				"install Docker, Podman or Apptainer, or load its module", phrase.Escape(schema.ContainerdSocket()))
	case r.Tasks.GPUs > 0:
		return exit.Errorf(exit.Unplaced, "-image with -gpus needs Apptainer or containerd, and this machine has only runc or crun\n"+
			"install Apptainer, which needs no root")
	}
	return nil
}

// findID has the engine get the image.
func (f *Image) findID(ctx context.Context) error {
	img, err := f.Engine.Image(ctx, f.Name)
	switch {
	case err == nil:
		f.ID = img.Identity
		return nil
	case ctx.Err() != nil:
		return &exit.Error{Code: exit.Code(ctx.Err())}
	case sheaf.ClassOf(err) == sheaf.Invalid:
		return exit.Usagef("-image %q: %s", f.text, phrase.WithHint(err))
	}
	return exit.Errorf(exit.RunFailed, "-image %q: %v", f.text, err)
}

func (f *Image) parseName() (err error) {
	prefix, name, isArchive := sheaf.CutArchive(f.text)
	if isArchive && !strings.Contains(name, "://") {
		if f.Archive, err = hostpath.Abs(userfile.ExpandHome(name)); err == nil {
			_, err = os.Stat(f.Archive)
		}
		if err != nil {
			return exit.Usagef("-image %q: %v", f.text, errors.Unwrap(err))
		}
		f.Name = prefix + f.Archive
		return nil
	}
	info, err := os.Stat(f.text)
	if err == nil && !info.IsDir() && strings.Contains(f.text, ".t") { // .tar, .tgz
		return exit.Usagef("-image %q: it is a file\nwrite -image %s", f.text, phrase.ShellQuote("docker-archive:"+f.text))
	}
	f.Name = sheaf.TrimImageScheme(f.text)
	return nil
}

// Apply turns the exec task of a job into one of a container, which also sees hostPaths. Without an image, the job stays as it is.
func (f *Image) Apply(job *sheaf.Job, driver string, hostPaths []string) {
	if !f.IsSet() {
		return
	}
	t := &job.Task
	t.UseImage(driver, sheaf.EscapeTemplate(f.Name))
	if f.WritableRoot {
		t.Config[sheaf.WritableRootArgument] = true
	}
	var list []any
	for _, p := range hostPaths {
		list = append(list, sheaf.EscapeTemplate(p))
	}
	if list != nil {
		t.Config["host_paths"] = list
	}
}
