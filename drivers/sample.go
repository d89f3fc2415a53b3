package drivers

import "github.com/sheaf-run/agent/drivers/driverpb"

// Probe returns whether a running program is busy, and its bytes of memory; see [driverpb.Sample].
type Probe func() (busy bool, memory int64)

// Samples returns the reply to a request. find returns the probe of an execution, which is nil while it is being started, and whether the
// driver has that execution.
func Samples(req *driverpb.Measure, find func(execution string) (Probe, bool)) *driverpb.Event {
	samples := &driverpb.Samples{Tag: req.GetTag()}
	for _, id := range req.GetExecutions() {
		probe, ok := find(id)
		if !ok {
			continue
		}
		s := &driverpb.Sample{Execution: id, Busy: true}
		if probe != nil {
			s.Busy, s.MemoryBytes = probe()
		}
		samples.List = append(samples.List, s)
	}
	return &driverpb.Event{Body: &driverpb.Event_Samples{Samples: samples}}
}
