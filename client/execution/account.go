package execution

import (
	"math"

	"github.com/sheaf-run/agent/sheaf"
)

// Need is the resources that one execution reserves while it runs.
type Need struct {
	CPU    int64 // MHz
	Memory int64 // bytes
	Disk   int64 // bytes, for the shard and the task's own files
	Pids   int64
}

// NewNeed returns the resources that a task requests, without its shard's bytes.
func NewNeed(r sheaf.Resources) Need {
	return Need{CPU: int64(r.CPU), Memory: int64(r.Memory), Disk: int64(r.Disk), Pids: int64(r.Pids)}
}

func (n Need) plus(m Need) Need {
	return Need{n.CPU + m.CPU, n.Memory + m.Memory, n.Disk + m.Disk, n.Pids + m.Pids}
}

func (n Need) minus(m Need) Need {
	return Need{n.CPU - m.CPU, n.Memory - m.Memory, n.Disk - m.Disk, n.Pids - m.Pids}
}

// fitsIn reports whether n is at most m in each resource.
func (n Need) fitsIn(m Need) bool {
	return n.CPU <= m.CPU && n.Memory <= m.Memory && n.Disk <= m.Disk && n.Pids <= m.Pids
}

// fitCount returns how often n fits into m, at least 0.
func (n Need) fitCount(m Need) int {
	k := int64(math.MaxInt32)
	for _, d := range [...][2]int64{{n.CPU, m.CPU}, {n.Memory, m.Memory}, {n.Disk, m.Disk}, {n.Pids, m.Pids}} {
		if d[0] > 0 {
			k = min(k, d[1]/d[0])
		}
	}
	return int(max(k, 0))
}

// share returns n's dominant share: its largest fraction of any one resource in total. It is between 0 and 1
// if n fits.
func (n Need) share(total Need) float64 {
	s := 0.0
	for _, d := range [...][2]int64{{n.CPU, total.CPU}, {n.Memory, total.Memory}, {n.Disk, total.Disk}, {n.Pids, total.Pids}} {
		if d[1] > 0 {
			s = max(s, float64(d[0])/float64(d[1]))
		}
	}
	return s
}

// Accountant accounts for the node's capacity. Reservations never exceed the total.
type Accountant struct {
	lostDisk      int64 // the part of the total that other files have taken
	total, used   Need
	slots         int // if positive, capacity counts executions, regardless of their resources
	maxConcurrent int // if positive, no more executions than this, whatever resources are free
	reservations  int // executions that hold a reservation
}

// NewAccountant returns an accountant with all of total free. If slots is positive, it counts executions
// instead.
func NewAccountant(total Need, slots int) Accountant {
	return Accountant{total: total, slots: slots}
}

// WithMaxConcurrent returns the accountant with a limit on executions besides their resources; 0 means no limit.
func (a Accountant) WithMaxConcurrent(n int) Accountant {
	a.maxConcurrent = n
	return a
}

// Fits reports whether n is free now.
func (a *Accountant) Fits(n Need) bool {
	switch {
	case a.Full():
		return false
	case a.slots > 0:
		return true
	}
	return n.fitsIn(a.total.minus(a.used)) && a.fitsDisk(n)
}

// fitsDisk reports whether the disk of n is free now. If the disk has shrunk, what was queued before runs alone.
func (a *Accountant) fitsDisk(n Need) bool {
	return a.slots > 0 || n.Disk <= a.total.Disk-a.used.Disk && (a.used.Disk == 0 || n.Disk <= a.total.Disk-a.lostDisk-a.used.Disk)
}

// SetDisk sets how many bytes executions may use from now on.
func (c *Core) SetDisk(bytes int64) {
	c.account.total.Disk = max(c.account.total.Disk, bytes)
	c.account.lostDisk = c.account.total.Disk - bytes
}

// CanEverFit reports whether n fits on the node when nothing else runs.
func (a *Accountant) CanEverFit(n Need) bool { return a.slots > 0 || n.fitsIn(a.total) }

// Slots returns how many executions that need n can run concurrently.
func (a *Accountant) Slots(n Need) int {
	fit := a.slots
	if fit == 0 {
		fit = n.fitCount(a.total)
	}
	if a.maxConcurrent > 0 {
		fit = min(fit, a.maxConcurrent)
	}
	return fit
}

// Reserve reserves n. It must fit, unless a re-attached execution holds it already.
func (a *Accountant) Reserve(n Need) {
	a.used = a.used.plus(n)
	a.reservations++
}

// Release returns a reservation.
func (a *Accountant) Release(n Need) {
	a.used = a.used.minus(n)
	a.reservations--
	if a.reservations < 0 || a.used.CPU < 0 || a.used.Memory < 0 || a.used.Disk < 0 || a.used.Pids < 0 {
		panic("execution: more capacity was released than reserved")
	}
}

// Full reports whether no execution at all can begin.
func (a *Accountant) Full() bool {
	reached := func(limit int) bool { return limit > 0 && a.reservations >= limit }
	return reached(a.slots) || reached(a.maxConcurrent)
}
