package split

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// datedSource is a source that knows when a file was written, although its entries do not include that.
type datedSource interface {
	Modified(ctx context.Context, path string) (time.Time, error)
}

// TriggerDigest is [Digest] for a job whose trigger may name a marker file. The digest then changes when the marker is written,
// and is empty while it is missing. Results of other jobs are complete, and need no marker.
func TriggerDigest(ctx context.Context, job *sheaf.Job, input string, sources source.Config) (digest []byte, matched int64, err error) {
	i := slices.IndexFunc(job.Inputs, func(in sheaf.Input) bool { return in.Name == input })
	if i < 0 || job.Trigger == nil || job.Trigger.When == "" {
		return Digest(ctx, job, input, sources)
	}
	if _, _, result := sheaf.CutResult(job.Inputs[i].Source); result || job.Inputs[i].Latest {
		return Digest(ctx, job, input, sources)
	}
	src, err := source.Open(job.Inputs[i].Source, sources)
	if err != nil {
		return nil, 0, fmt.Errorf("input %q: %w", input, err)
	}
	defer func() { _ = src.Close() }()
	marker, err := src.Stat(ctx, job.Trigger.When)
	switch {
	case err != nil && sheaf.ClassOf(err) == sheaf.NotFound:
		return nil, 0, nil
	case err != nil:
		return nil, 0, fmt.Errorf("input %q: %w", input, err)
	case marker.Kind != sheaf.EntryFile:
		msg := fmt.Sprintf("marker %q in input %q is not a file", job.Trigger.When, input)
		return nil, 0, sheaf.Invalid.New(msg).WithField("trigger.when")
	}
	if dated, ok := src.(datedSource); ok {
		modified, err := dated.Modified(ctx, job.Trigger.When)
		if err != nil {
			return nil, 0, fmt.Errorf("input %q: %w", input, err)
		}
		marker.MTime = max(modified.UnixMilli(), 0)
	}
	if marker.MTime == 0 { // the source cannot detect that an empty marker was written again
		sources.Stamping = source.Stamping{NoVersions: true} // the stamps are mixed in, so they must keep their form
		if digest, _, err = Digest(ctx, job, input, sources); err != nil {
			return nil, 0, err
		}
	}
	sum := sha256.Sum256(fmt.Appendf(digest, "%q %q %d %d", job.Inputs[i].Source, marker.Tag, marker.Size, marker.MTime))
	return sum[:], 1, nil
}
