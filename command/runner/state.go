package runner

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/term/ignored"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

// openState locks what this machine remembers of the file on this kind of target. It returns nil if the jobs need no state, or must do
// without. The keys are those of the releases, so they must not change.
func (r *Runner) openState(jobs []*sheaf.Job) (*statedir.Dir, error) {
	switch hasReuse := slices.ContainsFunc(jobs, func(job *sheaf.Job) bool { return job.Reuse }); {
	case !r.ownsRuns(), !hasReuse && !r.Style.ShellDefaults:
		return nil, nil
	case r.On.Standing:
		return r.openRunList(), nil
	}
	file, key := cmp.Or(r.File, "-"), slices.Clone(r.Style.StateKey)
	if !r.On.Local {
		key = append(key, r.On.Name)
	}
	if r.File == "" {
		key = append(key, jobs[0].Name)
	}
	state, err := statedir.OpenPipeline(file, key...)
	switch {
	case err == nil:
		if r.DryRun {
			state.MarkBrief()
		}
		state.Describe(r.UI.Warn, r.describeState(file))
	case r.hasShell(): // two such commands would write the same files
		return nil, err
	default:
		ignored.NoState.With(phrase.WithHint(err)).WarnOf(r.UI, "reuse")
	}
	return state, nil
}

// openRunList opens the state that lists the unfinished runs on a standing cluster. Commands may run the same file concurrently, and only
// the first one then has it.
func (r *Runner) openRunList() *statedir.Dir {
	state, err := statedir.Open("remote pipeline", filepath.Clean(r.File))
	if err != nil {
		r.UI.Warnf("other runs of %s may be under way, and change what this one does: %v", phrase.Escape(r.File), err)
	}
	return state
}

// describeState returns the row of `agent state list`.
func (r *Runner) describeState(file string) statedir.Description {
	words := append(slices.Clone(r.Style.StateKey), r.On.Flag(), file)
	switch {
	case r.hasShell():
		words = []string{file}
	case r.Style.ShellDefaults:
		return statedir.Description{Command: file + " " + r.On.Flag(), IsLasting: true}
	}
	return statedir.Description{Command: strings.Join(words, " "), Out: r.Dir, IsLasting: true}
}
