package executor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/sheaf-run/agent/client/executor/driverpool"
	"github.com/sheaf-run/agent/data/cache"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// prepareInDriver fetches the remote files that a task's config names, such as a module, and has the driver prepare the task. The driver
// copies or imports those files, so they are released afterwards.
func prepareInDriver(ctx context.Context, d *driverpool.Driver, t *sheaf.Task, from source.Config,
	req *driverpb.PrepareRequest) (*driverpb.PrepareResponse, error) {
	files := sheaf.TaskFiles(t)
	if len(files) == 0 {
		return d.Prepare(ctx, req)
	}
	var config map[string]json.RawMessage
	err := json.Unmarshal(req.ConfigJson, &config)
	if err != nil {
		return nil, fmt.Errorf("read the task's config: %w", err)
	}
	for _, f := range files {
		host, release, err := fetchOne(ctx, f.URL, from)
		if err != nil {
			return nil, fmt.Errorf("fetch the %s: %w", f.Argument, err)
		}
		defer release()
		if config[f.Argument], err = json.Marshal(f.Prefix + sheaf.EscapeTemplate(host)); err != nil {
			return nil, err
		}
	}
	if req.ConfigJson, err = json.Marshal(config); err != nil {
		return nil, err
	}
	resp, err := d.Prepare(ctx, req)
	if err != nil { // the driver knows only the path in the cache
		return nil, fmt.Errorf("%s: %w", files[len(files)-1].URL, err)
	}
	return resp, nil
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
	cache.MarkShared(s)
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
	case errors.Is(err, errMultipleFiles) || (err == nil && file == nil):
		return "", nil, sheaf.Invalid.Errorf("%q is a directory, not a file", rawURL).WithField("task.config").
			WithHint("name the file itself")
	case err != nil:
		return "", nil, err
	}
	return fetcher.Fetch(ctx, file.Path, file.Identity())
}
