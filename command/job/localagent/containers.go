package localagent

import (
	"cmp"
	"context"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/internal/engine"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// Engine is Docker or Podman.
type Engine = engine.Engine

// ChooseEngine returns the engine that must start the containers of a local command, or nil. driver would start them otherwise. With
// noPull, the engine pulls no image.
func ChooseEngine(ctx context.Context, ui *output.UI, driver string, images []string, noPull bool) (*Engine, error) {
	refs := slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(images))), func(image string) bool {
		_, _, isArchive := sheaf.CutArchive(image)
		return isArchive
	})
	e, reason, err := chooseEngine(ctx, driver, refs, engine.Options{
		NoPull:   noPull,
		CacheDir: localexec.CacheDir("engines"),
		Progress: func(line string) { ui.Progressf("%s", phrase.Escape(line)) },
		Warn:     func(message string) { ui.WarnEscaped(message) },
	})
	switch {
	case ctx.Err() != nil:
		return nil, &exit.Error{Code: exit.Code(ctx.Err())}
	case err != nil && sheaf.ClassOf(err) != sheaf.Invalid:
		return nil, exit.Errorf(exit.Unplaced, "no container can start on this machine\n%v", err)
	case err != nil:
		return nil, err
	case e != nil:
		reason, _, _ = strings.Cut(reason, "\n")
		ui.Hintf("%s runs the containers: %s", e.Program, phrase.Escape(reason))
	}
	return e, nil
}

// FindEngine returns Docker or Podman if nothing else on this machine can start containers, and otherwise nil.
func FindEngine(ctx context.Context) *Engine {
	driver := "apptainer"
	if schema.CanUseContainerd(ctx) {
		driver = "containerd"
	}
	ignore := func(string) {}
	e, _, _ := chooseEngine(ctx, driver, nil, engine.Options{CacheDir: localexec.CacheDir("engines"), Progress: ignore, Warn: ignore})
	return e
}

// PrepareContainers decides what starts the containers of local jobs. It gives their tasks to the driver apptainer if this user cannot use
// containerd, or if they need an engine, which it then sets in opts. Jobs may be nil.
func PrepareContainers(ctx context.Context, ui *output.UI, opts *Options, jobs ...*sheaf.Job) error {
	tasks, images := containerTasks(jobs)
	if len(tasks) == 0 || opts.NoDrivers || opts.HasChosenEngine {
		return nil
	}
	wantsContainerd := slices.ContainsFunc(tasks, func(t *sheaf.Task) bool { return t.Driver == "containerd" })
	driver := "apptainer"
	if wantsContainerd && schema.CanUseContainerd(ctx) {
		driver = "containerd"
	}
	var err error
	if opts.Engine, err = ChooseEngine(ctx, ui, driver, images, opts.OnlyPlans); err != nil {
		return err
	}
	if opts.Engine == nil {
		apptainer, _ := exec.LookPath("apptainer") // "" if it is missing
		runtime := cmp.Or(apptainer, schema.FindOCIRuntime())
		if !wantsContainerd || driver == "containerd" || runtime == "" {
			return nil
		}
		ui.Hintf("containerd is not usable, so %s runs the containers as you, without seccomp or limits on resources",
			filepath.Base(runtime))
	}
	for _, t := range tasks {
		t.Driver = "apptainer"
	}
	return nil
}

// containerTasks returns the tasks of jobs that name an image, and those images with the values of the jobs' parameters.
func containerTasks(jobs []*sheaf.Job) (tasks []*sheaf.Task, images []string) {
	for _, job := range jobs {
		if job == nil {
			continue
		}
		filled := job.Sample(sheaf.StartTime{At: time.Now()}).Tasks()
		for i, t := range job.Tasks() {
			template, ok := filled[i].Config["image"].(string)
			if !ok || !t.IsContainer() {
				continue
			}
			tasks = append(tasks, t)
			if image, err := sheaf.Expand(template, func(string) (string, bool) { return "", false }); err == nil {
				images = append(images, image)
			}
		}
	}
	return tasks, images
}
