package serve

import (
	"bytes"
	"context"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// ReadTries implements the service.
func (n *Nodes) ReadTries(ctx context.Context, req *wire.ReadTriesRequest) (*wire.ReadTriesReply, error) {
	ctx, s, done, err := n.enterFromServer(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	st, err := s.run(sheaf.RunID(req.GetRun()))
	if err != nil {
		return nil, toStatus(err)
	}
	records, err := st.Attempts(int(req.GetPartition()))
	if err != nil {
		return nil, toStatus(err)
	}
	reply := &wire.ReadTriesReply{}
	for _, rec := range records {
		t := &wire.Try{
			Attempt:    rec.Attempt,
			Generation: rec.Generation,
			Outcome:    uint32(rec.Outcome),
			Failure:    uint32(rec.Failure),
			ExitCode:   rec.ExitCode,
			Executor:   rec.Executor,
			StartedMs:  rec.Started.UnixMilli(),
			DurationMs: uint32(rec.Duration.Milliseconds()),
			Message:    rec.Message,
		}
		if rec.Outcome != sheaf.OutcomeSucceeded {
			end, err := st.StderrTail(ctx, rec, 2*execution.MaxStderr)
			if err != nil {
				return nil, toStatus(err)
			}
			t.Stderr = execution.LastLines(end)
		}
		if manifest, err := st.FailedManifest(store.Key{Partition: rec.Partition, Attempt: rec.Attempt}); err == nil {
			t.KeptFiles = uint64(bytes.Count(manifest, []byte{'\n'}))
		}
		reply.Tries = append(reply.Tries, t)
	}
	return reply, nil
}
