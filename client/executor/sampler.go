package executor

import (
	"time"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/client/executor/driverpool"
	"github.com/sheaf-run/agent/client/executor/loop"
	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/client/fingerprint"
	"github.com/sheaf-run/agent/drivers/driverpb"
)

const (
	// sampleDuty is the minimum ratio of the time between two samples to the time that one takes, unless a run is widening.
	sampleDuty = 20
	// maxSampleDelay bounds that time: memory must not grow unnoticed.
	maxSampleDelay = 500 * time.Millisecond
)

// sampler has the drivers measure the tasks of runs with unstated resources, and passes the samples to the core.
type sampler struct {
	loop    *loop.Loop
	link    *uplink.Link
	workers *workerPool

	series map[*driverpool.Driver]*sampleSeries // of the drivers that have such tasks
}

// sampleSeries is the sampling of one driver. It has at most one request under way.
type sampleSeries struct {
	last    time.Time // of the previous samples
	request time.Time // zero unless a reply is due
}

// begin starts to sample the driver of an execution that has begun, if that is necessary.
func (s *sampler) begin(x *execution.Execution) {
	d := runState(x.Run).driver
	if !x.Run.IsMeasured() || s.series[d] != nil {
		return
	}
	series := &sampleSeries{last: s.loop.Now}
	s.series[d] = series
	s.loop.After(execution.FastSampleInterval, func() { s.request(d, series) })
}

// request asks a driver for samples.
func (s *sampler) request(d *driverpool.Driver, series *sampleSeries) {
	if s.series[d] != series {
		return
	}
	var ids []string
	for x := range s.loop.Core.Executions {
		isRunning := x.Phase == execution.Running && !x.Exited && x.Worker == nil
		if isRunning && x.Run.IsMeasured() && x.Run.Driver == d.Name && s.loop.Now.Sub(x.Started) >= execution.FastSampleInterval {
			ids = append(ids, x.ID)
		}
	}
	for id, p := range s.workers.processes {
		if p.driver == d && p.run.IsMeasured() {
			ids = append(ids, id)
		}
	}
	series.request = s.loop.Now
	if len(ids) == 0 || !d.IsOpen() {
		s.deliver(d, nil)
		return
	}
	d.Send(&driverpb.Command{Body: &driverpb.Command_Measure{Measure: &driverpb.Measure{Executions: ids, Tag: d.Name}}})
}

// deliver passes on the reply of a driver, and schedules the next request. If the driver's process has ended, the reply is empty.
func (s *sampler) deliver(d *driverpool.Driver, reply *driverpb.Samples) {
	series, core, now := s.series[d], s.loop.Core, s.loop.Now
	if series == nil || series.request.IsZero() {
		return
	}
	var samples []execution.Sample
	for _, m := range reply.GetList() {
		sample := execution.Sample{Busy: m.GetBusy(), Memory: m.GetMemoryBytes()}
		if p := s.workers.processes[m.GetExecution()]; p != nil {
			sample.Worker = p.slot.reservation
		} else if sample.Execution = core.Find(m.GetExecution()); sample.Execution == nil || sample.Execution.Phase != execution.Running {
			continue
		}
		samples = append(samples, sample)
	}
	core.Sampled(d.Name, samples, int64(fingerprint.AvailableMemory()), now.Sub(series.last), now)
	s.link.ReportSlots()

	delay, ok := core.NextSample(d.Name)
	if !ok {
		delete(s.series, d)
		return
	}
	if delay > execution.FastSampleInterval {
		delay = max(delay, min(sampleDuty*now.Sub(series.request), maxSampleDelay))
	}
	series.last, series.request = now, time.Time{}
	s.loop.After(delay, func() { s.request(d, series) })
}
