package worker

import (
	"log/slog"

	"google.golang.org/protobuf/proto"

	"github.com/sheaf-run/agent/client/checkpoint"
	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/sheaf"
)

// checkpointWriter writes the checkpoint off the loop, in the order of the calls: an execution that is saved and then
// removed stays removed.
type checkpointWriter struct {
	file *checkpoint.File
	log  *slog.Logger

	queue *serialQueue
}

func newCheckpointWriter(file *checkpoint.File, log *slog.Logger) *checkpointWriter {
	return &checkpointWriter{file: file, log: log, queue: newSerialQueue()}
}

// add queues a write. A failure is only logged: it costs a restart no more than running the executions again.
func (s *checkpointWriter) add(write func() error) {
	s.queue.add(func() {
		if err := write(); err != nil {
			s.log.Warn("cannot write the checkpoint", "error", err)
		}
	})
}

func (s *checkpointWriter) remove(id string) {
	s.add(func() error { return s.file.Remove([]string{id}) })
}
func (s *checkpointWriter) removeRun(id sheaf.RunID) {
	s.add(func() error { return s.file.RemoveRun(id) })
}

// save writes executions to the checkpoint, and syncs their logs, so that the next process finds both.
func (w *Worker) save(list []*execution.Execution) {
	if len(list) == 0 {
		return
	}
	var saved []checkpoint.Execution
	var logs []*store.Logs
	specs := map[sheaf.RunID][]byte{}
	for _, x := range list {
		x.Saved = true
		d := runState(x.Run)
		if base := w.core.Run(x.Run.BaseID()); base != nil { // the spec of a reduce belongs to its run
			d = runState(base)
		}
		e := checkpoint.Execution{
			Run: x.Run.BaseID(), Partition: x.Partition, Attempt: x.Attempt, Generation: x.Generation,
			Driver: x.Run.Driver, State: x.State, Start: checkpoint.NewStart(x.Started), Devices: x.Devices,
		}
		t := ensureTask(x)
		if t.space != nil {
			e.Outputs = t.space.Outputs
		}
		if w.openLogs(x, t) {
			logs = append(logs, t.logs)
		}
		saved = append(saved, e)
		if !d.specSaved {
			d.specSaved = true
			b, err := proto.Marshal(d.spec)
			if err != nil {
				w.log.Warn("cannot write a run to the checkpoint", "run", x.Run.ID, "error", err)
				continue
			}
			specs[x.Run.BaseID()] = b
		}
	}
	w.checkpoints.add(func() error {
		for _, l := range logs {
			if err := l.Sync(); err != nil {
				w.log.Warn("cannot sync log", "error", err)
			}
		}
		return w.checkpoints.file.Save(saved, specs)
	})
}
