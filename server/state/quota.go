package state

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/sheaf-run/agent/sheaf"
)

// The keys of [Amounts], besides the kinds of devices.
const (
	Cores  = "cores" // in thousandths
	Memory = "memory"
	Stored = "stored"
)

// Amounts has an amount for some resources. As a limit, it leaves the others unlimited.
type Amounts map[string]int64

// NewAmounts converts amounts from their API form.
func NewAmounts(q sheaf.QuotaAmounts) Amounts {
	a := Amounts{}
	if q.Cores != nil {
		a[Cores] = int64(math.Round(*q.Cores * 1000))
	}
	if q.Memory != nil {
		a[Memory] = int64(*q.Memory)
	}
	if q.Stored != nil {
		a[Stored] = int64(*q.Stored)
	}
	for kind, n := range q.Devices {
		a[kind] = int64(n)
	}
	return a
}

// Public returns the API form of the amounts.
func (a Amounts) Public() (q sheaf.QuotaAmounts) {
	q.Devices = map[string]int{}
	for resource, n := range a {
		cores, size := float64(n)/1000, sheaf.Size(n)
		switch resource {
		case Cores:
			q.Cores = &cores
		case Memory:
			q.Memory = &size
		case Stored:
			q.Stored = &size
		default:
			q.Devices[resource] = int(n)
		}
	}
	return q
}

// Reservation returns what one execution counts against a quota.
func Reservation(r sheaf.Resources) Amounts {
	a := Amounts{Cores: r.Millicores(), Memory: int64(r.Memory)}
	for _, d := range r.Devices {
		a[d.Kind()] += int64(d.Count)
	}
	return a
}

// Add adds n times need to a.
func (a Amounts) Add(need Amounts, n int) {
	for resource, amount := range need {
		a[resource] += amount * int64(n)
	}
}

// Spare returns how many more executions with a need fit into the limit a besides used, and the resource that allows the fewest.
func (a Amounts) Spare(used, need Amounts) (n int, scarce string) {
	n = sheaf.MaxPartitions
	for resource, limit := range a {
		if need[resource] <= 0 {
			continue
		}
		if fit := max(limit-used[resource], 0) / need[resource]; fit < int64(n) || fit == int64(n) && resource < scarce {
			n, scarce = int(fit), resource
		}
	}
	return n, scarce
}

// Describe returns the amount of a resource in words, such as "2.5 cores".
func (a Amounts) Describe(resource string) string {
	switch n := a[resource]; {
	case resource == Cores && n == 1000:
		return "1 core"
	case resource == Cores:
		return strconv.FormatFloat(float64(n)/1000, 'f', -1, 64) + " cores"
	case resource == Memory:
		return sheaf.Size(n).Rounded() + " of memory"
	case resource == Stored:
		return sheaf.Size(n).Rounded()
	default:
		return fmt.Sprintf("%d %s", n, resource)
	}
}

// Quota is the quota of a namespace. Its maps never change.
type Quota struct {
	Limit     Amounts `json:"limit,omitempty"`
	Guarantee Amounts `json:"guarantee,omitempty"`
}

// Quota returns the quota of a namespace. It is empty if there is none.
func (v *view) Quota(namespace string) Quota { return v.meta.Quotas[namespace] }

// Quotas returns all quotas by namespace. The caller must not change the map.
func (s *Snapshot) Quotas() map[string]Quota { return s.meta.Quotas }

// SetQuota replaces the quota of a namespace. An empty one removes it.
func (t *Txn) SetQuota(namespace string, q Quota) {
	quotas := map[string]Quota{namespace: q}
	for name, other := range t.meta.Quotas {
		if name != namespace {
			quotas[name] = other
		}
	}
	if len(q.Limit)+len(q.Guarantee) == 0 {
		delete(quotas, namespace)
	}
	t.meta.Quotas = quotas
	t.touch(touchedRuns + AllNamespaces) // readers of quotas watch the runs, for their use
}

// Reserved returns how many executions of a run count against its quota, and what each counts. Splits and merges reserve nothing, and
// work in another region counts there.
func (v *view) Reserved(r *Run) (int, Amounts) {
	if r.Status == sheaf.RunReducing {
		if r.Reduce.Active {
			return 1, Reservation(r.Job.Reduce.Task.Resources)
		}
		return 0, Reservation(r.Job.Reduce.Task.Resources)
	}
	n := r.InFlight()
	if r.Spread != nil && n > 0 {
		remote := func(number uint32) bool {
			node := v.NodeByNumber(number)
			return node != nil && node.Remote != ""
		}
		for _, c := range r.NodeCounts() {
			if remote(c.Node) {
				n -= int(c.Assigned)
			}
		}
		for b := range scan[*Backup](v, tableBackups, byID, nameKey(r.ID)) {
			if remote(b.Node) {
				n--
			}
		}
	}
	return n, Reservation(r.Job.Task.Resources)
}

// Used returns what the assigned executions of a namespace reserve.
func (v *view) Used(namespace string) Amounts {
	sum := Amounts{Cores: 0, Memory: 0}
	for r := range scan[*Run](v, tableRuns, byLive, nil) {
		if r.Job.Namespace == namespace && (r.Reduce.Active || r.InFlight() > 0) {
			n, need := v.Reserved(r)
			sum.Add(need, n)
		}
	}
	return sum
}

// CheckTask returns an error if a single execution exceeds the limit of its namespace.
func (q Quota) CheckTask(namespace string, r sheaf.Resources) error {
	if len(q.Limit) == 0 {
		return nil
	}
	need := Reservation(r)
	if n, resource := q.Limit.Spare(nil, need); n == 0 {
		return sheaf.Invalid.Errorf("one execution needs %s, and the quota of namespace %q allows %s", need.Describe(resource), namespace,
			q.Limit.Describe(resource)).WithField("resources").
			WithHint("request less, in resources or with -cores, -memory or -gpus, or ask an administrator for a higher limit")
	}
	return nil
}

// CheckJob returns an error if this region's part of a job can never run within the limit. share is set if another region is its home.
func (q Quota) CheckJob(job *sheaf.Job, share bool) error {
	if share || job.Multiregion == nil { // otherwise other regions may run the partitions
		if err := q.CheckTask(job.Namespace, job.Task.Resources); err != nil {
			return err
		}
	}
	if job.Reduce != nil && !share {
		return q.CheckTask(job.Namespace, job.Reduce.Task.Resources)
	}
	return nil
}

// Resources returns the resources that have an amount, by name.
func (a Amounts) Resources() []string { return slices.Sorted(maps.Keys(a)) }
