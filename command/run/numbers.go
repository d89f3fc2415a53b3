package run

import (
	"strconv"

	"github.com/sheaf-run/agent/command/run/journal"
	"github.com/sheaf-run/agent/sheaf"
)

// journalPlan describes the list to the journal. A mention of $SHEAF_PARTITION_INDEX counts like {#}.
func (r *Runner) journalPlan() journal.Plan {
	plan := r.describeList(false)
	if index, count := r.journal.ReadsPlace(plan); index || count {
		r.command.NumberBatches()
		return r.describeList(index)
	}
	return plan
}

// setIndexAndCount gives the tasks of a job that skips items the index and the count that they have in a run of everything. Nodes put
// the values of these variables into SHEAF_PARTITION_INDEX and SHEAF_PARTITION_COUNT.
func (r *Runner) setIndexAndCount(job *sheaf.Job) {
	if r.plan == nil || r.plan.Total() == r.plan.Len() {
		return
	}
	if job.Task.Env == nil {
		job.Task.Env = map[string]string{}
	}
	job.Task.Env["SHEAF_WHOLE_COUNT"] = strconv.Itoa(r.plan.Total())
	job.Task.Env["SHEAF_WHOLE_INDEX"] = r.addPartitionColumns(job.Split, "index", "", func(partition int) []string {
		return []string{strconv.Itoa(r.plan.Number(partition))}
	})[0]
}
