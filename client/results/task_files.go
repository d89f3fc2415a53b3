package results

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/sheaf-run/agent/data/cache"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// WithTaskFiles returns the job with the contents of its task's uploaded files in their Data. With an error it returns the job unchanged.
func WithTaskFiles(ctx context.Context, job *sheaf.Job, from source.Config) (*sheaf.Job, error) {
	if !slices.ContainsFunc(job.Task.Files, func(f sheaf.JobFile) bool { return f.Source != "" }) {
		return job, nil
	}
	out := *job
	out.Task.Files = slices.Clone(job.Task.Files)
	left := int64(sheaf.MaxTaskFileBytes)
	for i := range out.Task.Files {
		f := &out.Task.Files[i]
		if f.Source == "" {
			continue
		}
		data, err := readTaskFile(ctx, f, from, left)
		if err != nil {
			return job, fmt.Errorf("fetch file %q of the job: %w", f.Path, err)
		}
		digest := f.SHA256
		f.Data, f.Source, f.SHA256 = data, "", ""
		if f.Digest() != digest {
			return job, sheaf.Invalid.Errorf("file %q of the job has the sha256 %s, not %s", f.Path, f.Digest(), digest).
				WithField("task.files")
		}
		left -= int64(len(data))
	}
	return &out, nil
}

func readTaskFile(ctx context.Context, f *sheaf.JobFile, from source.Config, limit int64) (data []byte, err error) {
	s, err := source.Open(f.Source, from)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	r, err := s.Open(ctx, f.Path, "")
	if err != nil {
		return nil, err
	}
	defer r.Close()
	if r.Entry().Size > limit {
		return nil, sheaf.Invalid.New("the files of the task are too large").WithLimit(sheaf.Size(sheaf.MaxTaskFileBytes).String())
	}
	cached, ok := s.(*cache.Source)
	if !ok {
		return io.ReadAll(r)
	}
	cached.Shared = true
	host, release, err := cached.Fetch(ctx, f.Path, "")
	if err != nil {
		return nil, err
	}
	defer release()
	return os.ReadFile(host)
}
