package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/sheaf"
)

// artifacts holds the fetched files that a driver needs to prepare a task.
type artifacts struct {
	config  []byte   // the task's config with the local paths of the files
	release []func() // release the files in the cache
	source  string   // their source, for messages
}

func (b *artifacts) releaseAll() {
	for _, f := range b.release {
		f()
	}
}

// fetchArtifacts fetches the remote files that a task's driver needs. The driver copies or imports them, so they are
// released once it has prepared the task.
func (w *Worker) fetchArtifacts(ctx context.Context, job *sheaf.Job, config []byte) (artifacts, error) {
	b := artifacts{config: config}
	files := sheaf.TaskFiles(&job.Task)
	if len(files) == 0 {
		return b, nil
	}
	var args map[string]json.RawMessage
	if err := json.Unmarshal(config, &args); err != nil {
		return b, fmt.Errorf("read the task's config: %w", err)
	}
	for _, f := range files {
		host, release, err := fetchOne(ctx, f.URL, w.cfg.Sources.For(job.Namespace))
		if err != nil {
			b.releaseAll()
			return b, fmt.Errorf("fetch the %s: %w", f.Argument, err)
		}
		b.release = append(b.release, release)
		b.source = f.URL
		if args[f.Argument], err = json.Marshal(f.Prefix + sheaf.EscapeTemplate(host)); err != nil {
			b.releaseAll()
			return b, err
		}
	}
	var err error
	if b.config, err = json.Marshal(args); err != nil {
		b.releaseAll()
	}
	return b, err
}

// errMultipleFiles aborts a listing with more than one file.
var errMultipleFiles = errors.New("more than one file")

// fetchOne fetches the only file of a source.
func fetchOne(ctx context.Context, rawURL string, from source.Config) (host string, release func(), err error) {
	s, err := source.Open(rawURL, from)
	if err != nil {
		return "", nil, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	fetcher, ok := s.(stage.Fetcher)
	if !ok {
		return "", nil, fmt.Errorf("source %q cannot be fetched", rawURL)
	}
	var file *sheaf.Entry
	err = s.List(ctx, source.Scope{}, func(entries []sheaf.Entry) error {
		for _, e := range entries {
			if file != nil || e.Kind != sheaf.EntryFile {
				return errMultipleFiles
			}
			file = &e
		}
		return nil
	})
	switch {
	case errors.Is(err, errMultipleFiles) || err == nil && file == nil:
		return "", nil, sheaf.Invalid.Errorf("%q is a directory, not a file", rawURL).WithField("task.config").
			WithHint("name the file itself")
	case err != nil:
		return "", nil, err
	}
	return fetcher.Fetch(ctx, file.Path, file.Identity())
}
