package reuse

import (
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	programChanged  = "a file that the command names has changed"
	upstreamChanged = "its upstream output has changed"
)

// outputs finds the outputs that a job can reuse.
type outputs struct {
	*state.Origins
	snap   *state.Snapshot
	job    *sheaf.Job
	nodes  Nodes
	secret *state.Secret // of the task's secrets, the one that was set last; nil without any

	// Earlier versions reused outputs that these rules forbid, so they also apply to the producer of a reused output.
	indexed bool                  // as in manifests
	trusted func(*state.Run) bool // as in manifests; nil while stamps are compared

	upstream *state.Upstream // nil unless the job is downstream

	programsMs  int64              // as in manifests
	regions     map[uint32]string  // of the other regions, by the numbers of their rows
	differences map[runPart]string // the results of change
}

// runPart is the outputs that a run has in one region, which is "" for this one.
type runPart struct {
	run    *state.Run
	region string
}

func newOutputs(snap *state.Snapshot, nodes Nodes, m manifests) outputs {
	o := outputs{Origins: snap.Origins(), snap: snap, job: m.job, nodes: nodes, indexed: m.indexed, programsMs: m.programsMs,
		regions: map[uint32]string{}, differences: map[runPart]string{}}
	for _, n := range snap.Regions() {
		o.regions[n.Number] = n.Remote
	}
	for _, used := range m.job.Task.Secrets {
		if s := snap.Secret(m.job.Namespace, used.Name); s != nil && (o.secret == nil || s.Version > o.secret.Version) {
			o.secret = s
		}
	}
	return o
}

func (o outputs) available(r *state.Run, i int) bool {
	m, ok := o.Lookup(r, i)
	if !ok || o.oldSecret(m) || o.indexed && m.Partition != i || o.trusted != nil && m.Run != r && !o.trusted(m.Run) {
		return false
	}
	return o.Reachable(m) && o.nodes.StdoutComplete(m) && !o.mayLackFiles(m.Run) && o.change(r, m) == ""
}

// mayLackFiles reports whether a run has accepted an empty output that the job does not.
func (o outputs) mayLackFiles(r *state.Run) bool {
	return slices.ContainsFunc(r.Job.Outputs, func(earlier sheaf.Output) bool {
		return !r.Job.RequiresFiles(earlier) &&
			slices.ContainsFunc(o.job.Outputs, func(now sheaf.Output) bool { return now.Name == earlier.Name && o.job.RequiresFiles(now) })
	})
}

// mayHaveInput reports whether partition i of a run has read what partition p of the job will, as far as that is known yet.
func (o outputs) mayHaveInput(p int, r *state.Run, i int) bool {
	input := o.upstream.Input(p)
	if input == 0 {
		return true
	}
	m, _ := o.Lookup(r, i)
	return m.Row.Input == input
}

// oldSecret reports whether an output of this region may have been produced with an earlier value of a secret.
func (o outputs) oldSecret(m state.Origin) bool {
	return o.secret != nil && o.secret.Version > m.Run.Created && o.regions[m.Row.Node] == ""
}

// change describes what has changed in the region of an output since a run or one of its producers ran there, or returns "".
func (o outputs) change(r *state.Run, m state.Origin) string {
	part := runPart{r, o.regions[m.Row.Node]}
	difference, known := o.differences[part]
	if known {
		return difference
	}
	producers := o.producers(part)
	switch difference = o.movedInput(part.region, producers); {
	case difference != "":
	case part.region == "":
		difference = o.changedFile(producers)
	default:
		if difference = o.changeInRegion(part.region, producers); difference != "" {
			difference = fmt.Sprintf("in region %s, %s", part.region, difference)
		}
	}
	o.differences[part] = difference
	return difference
}

// producers returns the runs that have made the outputs of a part. If a change in one region has made all its partitions run again, the
// other regions still use the earlier run. That must not count against the new outputs.
func (o outputs) producers(part runPart) (runs []*state.Run) {
	r := part.run
	if r.Spread == nil {
		for _, id := range append([]sheaf.RunID{r.ID}, r.Reuse.Producers...) {
			if producer := o.snap.Run(id); producer != nil {
				runs = append(runs, producer)
			}
		}
		return runs
	}
	seen, origins := map[*state.Run]bool{}, o.snap.Origins()
	for i := range r.Partitions.Len() {
		if m, ok := origins.Lookup(r, i); ok && o.regions[m.Row.Node] == part.region && !seen[m.Run] {
			seen[m.Run], runs = true, append(runs, m.Run)
		}
	}
	return runs
}

// movedInput names an input that the job reads in another region than some runs have, or returns "". Two regions may have different
// files with equal names, sizes and times.
func (o outputs) movedInput(region string, runs []*state.Run) string {
	for _, r := range runs {
		here := region
		if region == "" && r.Spread != nil {
			here = r.Spread.Home
		}
		for _, earlier := range r.Job.Inputs {
			isMoved := func(in sheaf.Input) bool {
				return in.Name == earlier.Name && in.Region != earlier.Region && in.Region != here
			}
			if wasRead := earlier.Region == "" || earlier.Region == here; wasRead && slices.ContainsFunc(o.job.Inputs, isMoved) {
				return fmt.Sprintf("input %q has changed its region", earlier.Name)
			}
		}
	}
	return ""
}

// changedFile describes a file of this region's nodes that has changed since some runs used it, or returns "".
func (o outputs) changedFile(runs []*state.Run) string {
	difference, untraced := o.nodes.CheckTraces(runs)
	if slices.ContainsFunc(untraced, func(x *state.Run) bool { return o.programsMs > x.SubmittedMs }) {
		return programChanged
	}
	return difference
}

// changeInRegion is changedFile for another region, which has its own secrets and images too.
func (o outputs) changeInRegion(region string, runs []*state.Run) string {
	isNamed := func(x sheaf.RegionCount) bool { return x.Name == region }
	if m := o.job.Multiregion; m == nil || !slices.ContainsFunc(m.Regions, isNamed) { // nothing would say what to do if it is silent
		return "the job no longer runs"
	}
	report := o.nodes.CheckRegion(region, runs)
	if report.Difference != "" || o.nodes.Probe == nil || len(report.Images) == 0 && report.UntracedMs == 0 {
		return report.Difference
	}
	switch image, programsMs, err := o.nodes.Probe(region); {
	case err != nil:
		return "the task cannot be prepared: " + err.Error()
	case slices.ContainsFunc(report.Images, func(earlier string) bool { return earlier != image }):
		return "the image or module has changed"
	case report.UntracedMs > 0 && programsMs > report.UntracedMs:
		return programChanged
	}
	return ""
}
