package run

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/journal"
	"github.com/sheaf-run/agent/command/run/project"
	"github.com/sheaf-run/agent/internal/envvar"
)

// conditionsFile in the state directory has the conditions of the finished items.
const conditionsFile = "conditions"

// conditions say where the tasks of finished items ran, and what they lacked according to a warning.
type conditions struct {
	Targets   []string // see targetKind
	Rules     []string // see project.Tree.RulesDigest
	Files     [][]byte // as bytes, because names need not be UTF-8
	Variables []string

	Inherited *envvar.Snapshot // the variables of the oldest of them
	Table     []byte           // the digest of the last results.csv
}

// targetKind returns the flags that choose the target, without its hosts.
func (r *Runner) targetKind() string {
	kind, _, _ := strings.Cut(r.taskFlags.on, ":")
	if r.remoteFlags.sharedFS && kind != localName && kind != slurmName {
		kind += " -shared-fs"
	}
	if region := r.Conn.Config().Region; region != "" && r.taskFlags.on == clusterName {
		kind += " -region " + region
	}
	return "-on " + kind
}

// inheritsVariables reports whether tasks have all variables of the caller.
func (r *Runner) inheritsVariables() bool {
	return (r.taskFlags.on == localName || r.taskFlags.on == slurmName) && r.setupFlags.image.driver == ""
}

// sender returns the transport of a run whose tasks work on copies, or nil.
func (r *Runner) sender() (u *uploads) {
	if t, ok := r.target.(remoteTarget); ok {
		u, _ = t.cluster().transport.(*uploads)
	}
	return u
}

// startJournal starts the journal. Finished items no longer count if tasks now see something that theirs have lacked.
func (r *Runner) startJournal() error {
	earlier := r.readConditions()
	plan, resumes := r.journalPlan(), r.resumeFlags.mode() != journal.All
	sees, rules := project.Exists, ""
	if r.uploadsFiles() {
		sees = func(string) bool { return false }
		if len(earlier.Files) > 0 || resumes && len(earlier.Rules) > 0 {
			if tree := r.previewTree(); tree != nil {
				sees, rules = tree.SendsToAll, tree.RulesDigest()
			}
		}
	}
	plan.OnCopies = r.sender() != nil
	if i := slices.IndexFunc(earlier.Files, func(name []byte) bool { return sees(string(name)) }); i >= 0 {
		plan.Changed = fmt.Sprintf("earlier tasks did not see %q", earlier.Files[i])
	}
	for _, name := range earlier.Variables {
		if _, set := os.LookupEnv(name); set && r.inheritsVariables() {
			plan.Changed = "earlier tasks did not get $" + name
		}
	}
	if err := r.journal.Start(plan); err != nil {
		return err
	}
	if r.journal.FinishedTasks() > 0 && plan.Changed == "" {
		const remedy = "; if that changes their results, run without -resume"
		if i := slices.IndexFunc(earlier.Targets, func(kind string) bool { return kind != r.targetKind() }); i >= 0 {
			r.UI.Notef("finished items ran with %s, where tasks may see other files, variables and programs"+remedy,
				output.Escape(earlier.Targets[i]))
		} else if rules != "" && slices.ContainsFunc(earlier.Rules, func(digest string) bool { return digest != rules }) {
			r.UI.Notef("finished items ran with other ignore rules or another -project" + remedy)
		}
	}
	if r.journal.FinishedTasks() > 0 && r.inheritsVariables() {
		if names := earlier.Inherited.Changed(os.Environ(), r.taskFlags.env); len(names) > 0 {
			r.UI.Notef("variables have changed since finished items ran: %s; if that changes their results, run everything again, "+
				"and add -env NAME to have -resume compare one", output.Escape(strings.Join(names, ", ")))
		}
	}
	r.updateConditions(func(c *conditions) {
		if c.Inherited == nil || r.journal.FinishedTasks() == 0 {
			c.Inherited = envvar.Take(os.Environ())
		}
		if r.journal.Outdated() { // otherwise even a run of everything keeps the items that it does not list
			c.Files, c.Variables = nil, nil
		}
		if r.journal.FinishedTasks() == 0 {
			c.Targets, c.Rules = nil, nil
		}
		for unit := range plan.Units {
			if r.journal.State(unit) == journal.Pending {
				c.Targets = append(c.Targets, r.targetKind())
				break
			}
		}
	})
	return nil
}

// previewTree returns the files that a run of all items would send, or nil after an error, which the run itself reports.
func (r *Runner) previewTree() *project.Tree {
	all := *r
	all.plan = r.command.Plan(nil)
	u := &uploads{clusterTarget: &clusterTarget{Runner: &all}}
	u.openHistory()
	defer u.history.Close()
	var err error
	if u.tree, err = project.New(u.history); err == nil {
		_, err = u.selectFiles(context.Background())
	}
	if err != nil {
		return nil
	}
	return u.tree
}

// recordUnseen adds to the conditions what the tasks of this run lack, and has the journal learn what they return.
func (t *uploads) recordUnseen() {
	if t.journal != nil {
		t.tree.OnReturn = t.journal.NoteReturn
	}
	t.updateConditions(func(c *conditions) {
		c.Rules = append(c.Rules, t.tree.RulesDigest())
		for _, name := range t.tree.Unseen() {
			c.Files = append(c.Files, []byte(name))
		}
	})
}

func (r *Runner) readConditions() (c conditions) {
	if data, err := os.ReadFile(filepath.Join(r.state.Path, conditionsFile)); err == nil {
		_ = json.Unmarshal(data, &c) // it is replaced as a whole
	}
	return c
}

// updateConditions changes the conditions, if the run can be resumed. Record what tasks lack before the first one starts.
func (r *Runner) updateConditions(change func(*conditions)) {
	if r.journal == nil || r.outputFlags.dryRun {
		return
	}
	c := r.readConditions()
	change(&c)
	for _, list := range []*[]string{&c.Targets, &c.Rules, &c.Variables} {
		slices.Sort(*list)
		*list = slices.Compact(*list)
	}
	slices.SortFunc(c.Files, slices.Compare)
	c.Files = slices.CompactFunc(c.Files, slices.Equal)
	data, _ := json.Marshal(c) // strings and bytes
	name := filepath.Join(r.state.Path, conditionsFile)
	err := os.WriteFile(name+".new", data, 0o600)
	if err == nil {
		err = os.Rename(name+".new", name)
	}
	if err != nil {
		r.UI.Warnf("-resume will not notice if later tasks see other files or variables: %v", err)
	}
}
