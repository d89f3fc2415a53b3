// Package workload has the value that the steps of `agent run` pass on: a command, its items, and the partitions that have to run.
package workload

import (
	"fmt"

	"github.com/sheaf-run/agent/command/job/software"
	"github.com/sheaf-run/agent/command/run/cmdline"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/pieces"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/sheaf"
)

// maxLabelBytes limits the name of an item, or a task's message, within a line for the user.
const maxLabelBytes = 200

// Selection is the items of a run.
type Selection struct {
	List      *items.List
	Pieces    *pieces.Set // nil unless the items are pieces of local files
	FromStdin bool
}

// Work is a command with its items.
type Work struct {
	Request  *request.Request
	Software *software.Environment

	List      *items.List
	Pieces    *pieces.Set // see Selection
	FromStdin bool
	Command   *cmdline.Command

	// Plan has the partitions that run. It is nil until WithPlan, and stays so for URLs, which the job's own split divides.
	Plan *items.Plan
	// URLs finds the files of those partitions.
	URLs *URLFinder
}

// New parses the command of a request for some items.
func New(req *request.Request, env *software.Environment, s Selection) (*Work, error) {
	command, err := cmdline.Parse(req.Command, s.List, cmdline.Options{Worker: req.Worker, Pipe: req.Pieces.Pipe, Env: req.Tasks.Env})
	if err != nil {
		return nil, err
	}
	return &Work{Request: req, Software: env, List: s.List, Pieces: s.Pieces, FromStdin: s.FromStdin, Command: command,
		URLs: new(URLFinder)}, nil
}

// WithPlan returns the work with the partitions that have to run.
func (w Work) WithPlan(plan *items.Plan) *Work {
	w.Plan = plan
	return &w
}

// Once reports whether there are no items, so that the command runs once.
func (w *Work) Once() bool { return w.List.Kind == items.None }

// IsEmpty reports whether it is known that no task has to run.
func (w *Work) IsEmpty() bool { return w.Plan != nil && w.Plan.Len() == 0 }

// HoldsStdout reports whether stdout is printed only when its task has ended, because the task runs again if its node is lost.
func (w *Work) HoldsStdout() bool { return w.Request.On.Remote && !w.Once() }

// FirstItem returns the index of the first item of a partition. A piece is always the only one.
func (w *Work) FirstItem(partition int) int { return int(w.Plan.Items(partition)[0]) }

// FirstMember returns the index of the first member of a partition.
func (w *Work) FirstMember(partition int) int {
	first, _ := w.List.Members(w.FirstItem(partition))
	return first
}

// Label names the items of a partition.
func (w *Work) Label(partition int) string {
	if w.Once() {
		return w.Request.Command[0]
	}
	if w.Plan != nil {
		return w.Plan.Name(partition)
	}
	inputs, err := w.URLs.Find(partition)
	if err != nil {
		return fmt.Sprintf("partition %d", partition)
	}
	url, _ := w.List.Locate(inputs.Atoms[0].Path)
	if inputs.Total > 1 {
		return fmt.Sprintf("%s and %d more", url, inputs.Total-1)
	}
	return url
}

// Shorten cuts a label or a task's message, so that it fits into a line for the user.
func Shorten(s string) string { return sheaf.Shorten(s, maxLabelBytes) }
