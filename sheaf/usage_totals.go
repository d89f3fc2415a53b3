package sheaf

import (
	"math"
	"math/bits"
)

// Submitters that are no callers.
const (
	AnonymousSubmitter = "anonymous" // has neither a token nor a certificate
	OtherSubmitters    = "other"     // all that exceed the limit of a day
)

// UsageTotals sums up the attempts at the tasks of one or more runs. Sums stop at the highest int64.
type UsageTotals struct {
	Runs     int64 `json:"runs"`     // submitted runs
	Attempts int64 `json:"attempts"` // attempts with a result
	// Preempted counts those of the attempts that were stopped for the guarantee of another namespace, or for lack of memory.
	Preempted int64 `json:"preempted_attempts,omitempty"`
	// Lost counts the attempts that ended without a result, because their node or driver failed.
	Lost int64 `json:"lost_attempts"`
	// Stopped counts the attempts that were queued or running on a node when their run stopped, or when another attempt succeeded.
	Stopped     int64 `json:"stopped_attempts"`
	DurationMs  int64 `json:"duration_ms"`       // wall time
	CPUMs       int64 `json:"cpu_ms"`            // measured CPU time
	MillicoreMs int64 `json:"millicore_ms"`      // reserved thousandths of a core, times wall time
	MemoryMiBMs int64 `json:"memory_mib_ms"`     // reserved MiB, times wall time
	DeviceMs    int64 `json:"device_ms"`         // reserved devices, times wall time
	PeakMem     int64 `json:"peak_memory_bytes"` // the highest of any attempt
	StoredBytes int64 `json:"stored_bytes"`      // size of the sealed results
}

// Add adds other totals.
func (u *UsageTotals) Add(x UsageTotals) {
	add := func(sum *int64, n int64) { *sum += min(n, math.MaxInt64-*sum) }
	add(&u.Runs, x.Runs)
	add(&u.Attempts, x.Attempts)
	add(&u.Preempted, x.Preempted)
	add(&u.Lost, x.Lost)
	add(&u.Stopped, x.Stopped)
	add(&u.DurationMs, x.DurationMs)
	add(&u.CPUMs, x.CPUMs)
	add(&u.MillicoreMs, x.MillicoreMs)
	add(&u.MemoryMiBMs, x.MemoryMiBMs)
	add(&u.DeviceMs, x.DeviceMs)
	add(&u.StoredBytes, x.StoredBytes)
	u.PeakMem = max(u.PeakMem, x.PeakMem)
}

// WithReserved returns the totals with the resources that each attempt has reserved for its wall time.
func (u UsageTotals) WithReserved(r Resources) UsageTotals {
	timesDuration := func(n int64) int64 {
		if high, low := bits.Mul64(uint64(max(n, 0)), uint64(u.DurationMs)); high == 0 && low <= math.MaxInt64 {
			return int64(low)
		}
		return math.MaxInt64
	}
	devices := 0
	for _, d := range r.Devices {
		devices += d.Count
	}
	u.MillicoreMs, u.DeviceMs = timesDuration(r.Millicores()), timesDuration(int64(devices))
	u.MemoryMiBMs = timesDuration(int64(r.Memory+1<<20-1) >> 20)
	return u
}

const hourMs = 3_600_000

// CoreHours returns the reserved core-hours.
func (u UsageTotals) CoreHours() float64 { return float64(u.MillicoreMs) / 1000 / hourMs }

// GiBHours returns the reserved memory in GiB-hours.
func (u UsageTotals) GiBHours() float64 { return float64(u.MemoryMiBMs) / 1024 / hourMs }

// DeviceHours returns the reserved device-hours.
func (u UsageTotals) DeviceHours() float64 { return float64(u.DeviceMs) / hourMs }

// UsageSum is the usage of a day, a namespace, a submitter, or a combination of them. The keys that it is not grouped by are empty.
type UsageSum struct {
	Day       string `json:"day,omitempty"`       // in UTC, as in 2026-12-31
	Namespace string `json:"namespace,omitempty"` // of the runs
	Submitter string `json:"submitter,omitempty"` // of the runs
	// Home is set if this region has done the work for the runs of another one. That region counts it too.
	Home string `json:"home,omitempty"`
	UsageTotals
}
