package localagent

import (
	"cmp"
	"context"
	"os/exec"
	"path/filepath"

	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/sheaf"
)

// ReplaceContainerd gives the containerd tasks of local jobs to the driver apptainer, if this user cannot use containerd. It returns the
// program that runs them instead, or "" if it has changed nothing. Jobs may be nil.
func ReplaceContainerd(ctx context.Context, jobs ...*sheaf.Job) (runtime string) {
	var tasks []*sheaf.Task
	for _, job := range jobs {
		if job == nil {
			continue
		}
		for _, t := range job.Tasks() {
			if t.Driver == "containerd" {
				tasks = append(tasks, t)
			}
		}
	}
	if len(tasks) == 0 || schema.CanUseContainerd(ctx) {
		return ""
	}
	apptainer, _ := exec.LookPath("apptainer") // "" if it is missing
	if runtime = cmp.Or(apptainer, schema.FindOCIRuntime()); runtime == "" {
		return ""
	}
	for _, t := range tasks {
		t.Driver = "apptainer"
	}
	return filepath.Base(runtime)
}
