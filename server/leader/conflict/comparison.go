package conflict

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/control"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/server/state/table"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// readTimeout limits each request to a node, since one that hangs delays the others.
	readTimeout = 10 * time.Second
	// maxManifest is the size in bytes of the longest output manifest that is read: some 200,000 files, which take five times as much
	// memory once they are decoded. The merge compares longer ones.
	maxManifest = 32 << 20
)

// emptyManifest is the digest of the manifest of an output without files. Such a manifest is not read.
var emptyManifest = table.Digest(sha256.Sum256(nil))

// errConflictFound stops the reading of a run's outputs.
var errConflictFound = errors.New("a conflict was found")

// comparison searches some outputs of a run for conflicts.
type comparison struct {
	*Detector
	snap    *state.Snapshot
	run     *state.Run
	index   *runIndex
	origins *state.Origins
}

// output is a committed output, with the run and the node that produced it.
type output struct {
	partition int // of the run being compared
	origin    state.Origin
}

// location is a node, and the run that produced outputs there.
type location struct {
	node uint32
	run  sheaf.RunID
}

// visitFunc receives the files of an output.
type visitFunc func(output, []sheaf.File) error

func (c *comparison) compare(ctx context.Context, partitions []int) error {
	byLocation := map[location][]output{}
	var order []location
	for _, p := range partitions {
		origin, ok := c.origins.Lookup(c.run, p)
		switch {
		case !ok || !c.origins.Reachable(origin):
			continue // compared once it is recomputed or its node is back
		case origin.Row.Output == emptyManifest || origin.Row.Output == table.Digest{}:
			c.index.markCompared(p)
			continue
		}
		key := location{origin.Row.Node, origin.Run.ID}
		if byLocation[key] == nil {
			order = append(order, key)
		}
		byLocation[key] = append(byLocation[key], output{p, origin})
	}
	var firstErr error
	for _, key := range order {
		err := c.readManifests(ctx, byLocation[key], func(o output, files []sheaf.File) error { return c.add(ctx, o, files) })
		if errors.Is(err, errConflictFound) {
			return nil
		}
		firstErr = cmp.Or(firstErr, err)
	}
	return firstErr
}

// readManifests reads the manifests of outputs at one location. It skips those that can never be read.
func (c *comparison) readManifests(ctx context.Context, list []output, visit visitFunc) error {
	node := c.snap.NodeByNumber(list[0].origin.Row.Node).ID
	for len(list) > 0 {
		rest, err := c.stream(ctx, node, list, visit)
		if err == nil || errors.Is(err, errConflictFound) || ctx.Err() != nil {
			return err
		}
		if !errors.As(err, new(permanentError)) {
			return fmt.Errorf("read outputs on node %s: %w", node, err)
		}
		c.Logger.Debug("cannot compare an output before the merge", "run", c.run.ID, "partition", rest[0].partition, "error", err)
		c.index.markCompared(rest[0].partition)
		list = rest[1:]
	}
	return nil
}

// permanentError marks an output that a retry cannot read either.
type permanentError struct{ error }

// stream reads manifests until one fails, and returns the rest of the list from the failed one on.
func (c *comparison) stream(ctx context.Context, node sheaf.NodeID, list []output, visit visitFunc) ([]output, error) {
	conn, err := c.connect(node)
	if err != nil {
		return list, err
	}
	req := &wire.ReadRecordsRequest{Run: string(list[0].origin.Run.ID)}
	for _, o := range list {
		req.First, req.Count = append(req.First, uint32(o.origin.Partition)), append(req.Count, 1)
		req.Attempt = append(req.Attempt, o.origin.Row.Attempt)
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	recv, err := wire.Records(ctx, conn, req, maxManifest)
	if err != nil {
		return list, err
	}
	for i, o := range list {
		reply, err := recv()
		switch {
		case errors.Is(err, io.EOF):
			return list[i:], permanentError{errors.New("the node stores fewer records than it committed")}
		case slices.Contains(transientCodes, status.Code(err)):
			return list[i:], err
		case err != nil:
			return list[i:], permanentError{err}
		case table.Digest(sha256.Sum256(reply.ManifestJson)) != o.origin.Row.Output:
			return list[i:], permanentError{errors.New("the manifest is not the one that was committed")}
		}
		files, err := parseManifest(reply.ManifestJson)
		if err != nil {
			return list[i:], permanentError{err}
		}
		if err := visit(o, files); err != nil {
			return list[i:], err
		}
	}
	return nil, nil
}

// transientCodes are the errors after which a retry may succeed.
var transientCodes = []codes.Code{codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Aborted}

func parseManifest(manifest []byte) (files []sheaf.File, err error) {
	for line := range bytes.Lines(manifest) {
		var f sheaf.File
		if err := f.UnmarshalJSON(bytes.TrimSuffix(line, []byte{'\n'})); err != nil {
			return nil, fmt.Errorf("read an output's manifest: %w", err)
		}
		files = append(files, f)
	}
	return files, nil
}

// add compares an output with those added before it.
func (c *comparison) add(ctx context.Context, o output, files []sheaf.File) error {
	for _, p := range c.index.Add(o.partition, files) {
		origin, ok := c.origins.Lookup(c.run, p)
		if !ok || !c.origins.Reachable(origin) {
			continue
		}
		if err := c.readManifests(ctx, []output{{p, origin}}, func(other output, otherFiles []sheaf.File) error {
			if found, ok := Between(c.run.Job, o.partition, p, files, otherFiles); ok {
				return c.record(ctx, found, o, other)
			}
			return nil
		}); err != nil {
			return err
		}
	}
	c.index.markCompared(o.partition)
	return nil
}

// record logs a conflict between two outputs.
func (c *comparison) record(ctx context.Context, x sheaf.OutputConflict, a, b output) error {
	if a.partition > b.partition {
		a, b = b, a
	}
	_, err := c.Propose(ctx, &fsm.NoteConflict{
		Run: string(c.run.ID), Output: x.Output, Path: []byte(x.Path), Directory: x.Directory,
		First: uint32(a.partition), Second: uint32(b.partition), FirstDigest: a.origin.Row.Output[:], SecondDigest: b.origin.Row.Output[:],
	})
	if err == nil {
		c.Logger.Warn("outputs of a run cannot be merged", "run", c.run.ID, "conflict", x.Text())
	}
	return cmp.Or(control.IgnoreStale(err), errConflictFound)
}
