package state

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/sheaf"
)

// The functions in this file return the jobs that a home sends to other regions.

// SharedJob returns the job for a region that runs partitions of the run.
func (r *Run) SharedJob(region string) *sheaf.Job {
	share := r.ResolvedJob().ShareOf(region, r.Counts().Total)
	share.Task.Env, share.Reuse = r.envIn(region), r.Job.Reuse
	for i, in := range share.Inputs {
		if in.Broadcast && !in.Latest && share.Split == nil { // so that the share has a manifest too
			share.Inputs[i].Result = r.Manifest.Broadcasts[in.Name]
		}
	}
	r.aliasResults(share)
	return share
}

// ListingJob returns the job for a region that lists its inputs.
func (r *Run) ListingJob(region string) *sheaf.Job {
	job := r.ResolvedJob()
	listing, own := job.ShareOf(region, 0).Stated(), shard.ListingJob(job, region)
	listing.Split, listing.Inputs, listing.Retry, listing.Reuse = own.Split, own.Inputs, own.Retry, job.Reuse
	listing.Constraints = own.Constraints
	r.aliasResults(listing)
	return listing
}

// ProbeJob returns a job without inputs. Its listing shows which image and programs a region would use for the task.
func (r *Run) ProbeJob(region string) *sheaf.Job {
	probe := r.Job.ShareOf(region, 1).Stated()
	probe.Inputs, probe.Split, probe.Count, probe.Reuse = nil, nil, 1, true
	probe.Task.Workspace, probe.Task.Worker = nil, nil
	probe.Task.Config, _ = withoutItems(probe.Task.Config).(map[string]any)
	probe.Task.Env = maps.Clone(probe.Task.Env)
	for name, value := range probe.Task.Env {
		probe.Task.Env[name] = withoutItems(value).(string)
	}
	return probe
}

// withoutItems returns a copy of a value of a task's config, without the references that only a split can fill in.
func withoutItems(value any) any {
	switch v := value.(type) {
	case string:
		kept := ""
		for v != "" {
			literal, name, rest, _ := sheaf.CutReference(v)
			if kept, v = kept+sheaf.EscapeTemplate(literal), rest; sheaf.IsReference(name) {
				kept += "${" + name + "}"
			} else if name == "" {
				break
			}
		}
		return kept
	case []any:
		list := make([]any, len(v))
		for i, entry := range v {
			list[i] = withoutItems(entry)
		}
		return list
	case map[string]any:
		fields := map[string]any{}
		for key, entry := range v {
			fields[key] = withoutItems(entry)
		}
		return fields
	}
	return value
}

// ResultAlias returns the name by which other regions read the result of a run of the home. They may have a run with the same ID.
func (s *Spread) ResultAlias(run string) string {
	sum := sha256.Sum256([]byte(s.Home + " " + run))
	return "result-" + hex.EncodeToString(sum[:12])
}

// aliasResults changes the inputs of a job, which must be a copy.
func (r *Run) aliasResults(job *sheaf.Job) {
	for i, in := range job.Inputs {
		if run, output, ok := sheaf.CutResult(in.Source); ok {
			job.Inputs[i].Source = sheaf.ResultURL(r.Spread.ResultAlias(run), output)
		}
	}
}

// EncodeJob returns the JSON of a job that was derived from that of a run.
func EncodeJob(job *sheaf.Job) []byte {
	b, err := json.Marshal(job)
	must(err) // the job was decoded from JSON
	return b
}
