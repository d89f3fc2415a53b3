package simtest

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"strings"

	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// publish writes a result, has it sealed, and puts its manifest. It uses the same code as the merges of real clients.
func (c *client) publish(x execution, r *state.Run, result [32]byte) {
	if c.publishing[x] || !c.isRunning(x) {
		return
	}
	c.publishing[x] = true
	id, generation := r.ID, r.Generation
	data := content(x.run, x.attempt, hex.EncodeToString(result[:]))
	line, err := json.Marshal(sheaf.File{Output: "o", Path: "f", Size: int64(len(data)),
		Parts: []sheaf.Part{{Size: int64(len(data)), SHA256: digest(data)}}})
	if err != nil {
		panic(err)
	}
	write := func(ctx context.Context, p publish.Destination) error {
		_, err := publish.Write(ctx, p, publish.Input{
			Run: id, Job: r.Job.Name, Generation: generation, Attempt: x.attempt, Result: hex.EncodeToString(result[:]),
			Manifest: bytes.NewReader(line),
			Open: func(context.Context, *sheaf.File, sheaf.Part) (io.ReadCloser, error) {
				return io.NopCloser(strings.NewReader(data)), nil
			},
			OnCorrupt: func(f *sheaf.File, _ sheaf.Part) { panic("corrupt part of " + f.Path) },
		})
		return err
	}
	wanted := func() bool { return c.isRunning(x) }
	c.do(wanted, write, func(err error) {
		switch {
		case !c.isRunning(x):
			c.discard(x)
		case err != nil:
			c.discard(x)
			c.end(x, newResult(x, sheaf.OutcomeFailed))
		default:
			c.outputs[manifestOf(x)] = true
			c.seal(x, &wire.SealResultRequest{Run: x.run, MergeAttempt: x.attempt, Digest: result[:]}, func() {
				c.putManifest(x, generation, x.attempt, result)
			}, func() { c.discard(x) })
		}
	})
}

// putManifest publishes the result that this or an earlier attempt has sealed, and reports it.
func (c *client) putManifest(x execution, generation, attempt uint32, result [32]byte) {
	if attempt != x.attempt {
		if c.publishing[x] || !c.isRunning(x) {
			return
		}
		c.publishing[x] = true
		c.w.out.Inherited++
	}
	finish := func(ctx context.Context, p publish.Destination) error {
		return publish.Finish(ctx, p, sheaf.RunID(x.run), attempt, hex.EncodeToString(result[:]))
	}
	c.do(func() bool { return c.isRunning(x) }, finish, func(err error) {
		switch {
		case !c.isRunning(x):
		case errors.Is(err, publish.ErrStale):
			c.end(x, newResult(x, sheaf.OutcomeSucceeded))
		case err != nil:
			c.end(x, newResult(x, sheaf.OutcomeFailed))
		default:
			c.seal(x, &wire.SealResultRequest{Run: x.run, Generation: generation, MergeAttempt: x.attempt, Digest: result[:],
				Published: true}, func() {
				c.end(x, newResult(x, sheaf.OutcomeSucceeded))
			}, func() {})
		}
	})
}

// discard deletes the files of an unwanted attempt.
func (c *client) discard(x execution) {
	c.do(nil, func(ctx context.Context, p publish.Destination) error {
		return publish.Discard(ctx, p, sheaf.RunID(x.run), x.attempt)
	}, func(error) {}) // the next attempt deletes any remains
}

func sweepFunc(run sheaf.RunID) func(context.Context, publish.Destination) error {
	return func(ctx context.Context, p publish.Destination) error { return publish.Sweep(ctx, p, run) }
}

// seal repeats its request until it is answered or no longer wanted. In the second case it is unknown whether the
// result is sealed.
func (c *client) seal(x execution, req *wire.SealResultRequest, sealed, superseded func()) {
	w, answered := c.w, false
	var retry func()
	retry = func() {
		if answered || !c.isRunning(x) {
			return
		}
		c.later(w.between(200, 600), retry)
		k := &wire.SealResultRequest{Run: req.Run, Generation: req.Generation, MergeAttempt: req.MergeAttempt, Digest: req.Digest,
			Published: req.Published, Node: string(c.id), Session: c.session}
		w.call(c, func(l *leader) {
			l.seal(k, func(r fsm.Reply) {
				w.respond(c, func() {
					if answered || !c.isRunning(x) || r.Verdict == wire.Verdict_VERDICT_RESEND {
						return
					}
					answered = true
					if r.Verdict == wire.Verdict_VERDICT_COMMITTED || r.Verdict == wire.Verdict_VERDICT_ALREADY {
						sealed()
						return
					}
					superseded()
					c.end(x, newResult(x, sheaf.OutcomeSucceeded))
				})
			})
		})
	}
	retry()
}

func newResult(x execution, outcome sheaf.Outcome) result {
	r := result{execution: x, outcome: outcome, code: -1}
	if outcome == sheaf.OutcomeFailed {
		r.kind = sheaf.FailDriver
	}
	return r
}
