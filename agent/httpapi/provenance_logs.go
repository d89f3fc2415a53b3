package httpapi

import (
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// logFile is a file in a result's directory that is not an output: stdout and stderr of all partitions, or the files
// under partitions/<index>. An output with the same name takes precedence.
type logFile struct {
	path      string
	partition int // a partition, or -1 for all
}

func parseLogPath(job *sheaf.Job, path string) (logFile, bool) {
	parts := strings.Split(strings.TrimSuffix(path, "/"), "/")
	if slices.ContainsFunc(job.Results(), func(o sheaf.Output) bool { return o.Name == parts[0] }) {
		return logFile{}, false
	}
	clean := strings.Join(parts, "/")
	logs := []string{"stdout", "stderr"}
	if len(parts) == 1 {
		return logFile{clean, -1}, slices.Contains(logs, parts[0])
	}
	i, err := strconv.Atoi(parts[1])
	if parts[0] != "partitions" || err != nil || i < 0 || strconv.Itoa(i) != parts[1] || len(parts) > 3 {
		return logFile{}, false
	}
	return logFile{clean, i}, len(parts) == 2 || slices.Contains(append(logs, "exit_code"), parts[2])
}

// addLogFile collects the partitions that a log file comes from: those that ended, in order.
func (o *provenanceBuilder) addLogFile(x logFile) error {
	t, image := &o.run.Job.Task, o.run.Image
	if o.run.IsReduce(x.partition) {
		t, image = &o.run.Job.Reduce.Task, o.run.Reduce.Image
	}
	o.file = api.ProvenanceFile{Run: o.run.ID, Job: o.run.Job.Name, Merge: sheaf.MergeConcat, Path: x.path, Task: t.Name, Driver: t.Driver,
		Config: t.Config, Image: image, Setup: t.SetupDigest()}
	add := func(i int) {
		o.producers[i/64] |= 1 << (i % 64)
		o.file.Parts++
		if len(o.parts) < o.maxParts {
			p := o.snap.Partition(o.run, i)
			o.parts = append(o.parts, api.ProvenancePart{Partition: i, Attempt: p.Attempt, Node: p.Node})
		}
	}
	if x.partition < 0 {
		for i := range o.run.Counts().Total {
			if s := o.run.Row(i).State; s.Terminal() && s != sheaf.PartitionCancelled {
				add(i)
			}
		}
		return nil
	}
	if x.partition < o.run.Counts().Total || o.run.IsReduce(x.partition) {
		if p := o.snap.Partition(o.run, x.partition); p.Node != "" && p.State.Terminal() && p.State != sheaf.PartitionCancelled {
			add(x.partition)
			return nil
		}
	}
	return sheaf.NotFound.Errorf("run %s has no ended partition %d", o.run.ID, x.partition).WithField("path").
		WithHintf("`agent partition list %s` lists the partitions", o.run.ID)
}
