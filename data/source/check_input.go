package source

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/schemes"
)

// latestName is the file in which publish names the newest of several results.
const latestName = "latest.json"

// maxLatestBytes is more than any such file has.
const maxLatestBytes = 1 << 20

// CheckInputs rejects the inputs on which a job would succeed with a wrong result: a prefix of a bucket that has no objects, and several
// published results that it would read as one.
func CheckInputs(ctx context.Context, job *sheaf.Job, cfg Config) error {
	if job.Task.Workspace != nil { // its command has named each file
		return nil
	}
	for _, in := range job.Inputs {
		scheme, rest, _ := strings.Cut(in.Source, "://")
		isBucket := schemes.Lookup(scheme).Root == schemes.BucketPattern
		isListed := isBucket && !strings.Contains(strings.TrimSuffix(rest, "/"), "/") && job.Split != nil && job.Split.Rows != nil
		if isListed { // a whole bucket, whose objects the rows name
			continue
		}
		if in.Latest || !isBucket && scheme != "file" && scheme != "upload" {
			continue
		}
		src, err := OpenInput(in, cfg)
		if err != nil {
			continue // reading it reports that
		}
		mayBeEmpty := in.AllowEmpty || job.Split != nil && job.Split.AllowEmpty
		switch {
		case isBucket && !mayBeEmpty && isEmpty(ctx, src):
			err = sheaf.NotFound.Errorf("there are no objects below %s", in.Source).WithField("source").
				WithHint("correct the prefix, or set allow_empty = true in the input")
		case !in.NotLatest && path.Base(in.Source) != latestName && hasLatest(ctx, src):
			err = sheaf.Invalid.Errorf("%s has published results, and would be read with all of them", in.Source).WithField("latest").
				WithHint("set latest = true in the input to read the newest, or latest = false to read all files")
		}
		_ = src.Close() // read-only
		if err != nil {
			return fmt.Errorf("input %q: %w", in.Name, err)
		}
	}
	return nil
}

var errHasEntries = errors.New("the source has entries")

// isEmpty reports whether a listing succeeds without entries.
func isEmpty(ctx context.Context, src Source) bool {
	return src.List(ctx, Scope{}, func(entries []sheaf.Entry) error {
		if len(entries) > 0 {
			return errHasEntries
		}
		return nil
	}) == nil
}

// hasLatest reports whether a source has the latest.json of Sheaf. Other programs use that name too.
func hasLatest(ctx context.Context, src Source) bool {
	e, err := src.Stat(ctx, latestName)
	if err != nil || e.Kind != sheaf.EntryFile || e.Size > maxLatestBytes {
		return false
	}
	f, err := src.Open(ctx, latestName, e.Identity())
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }() // read-only
	var latest struct {
		Format            int
		Run, Job, Outputs string
	}
	err = json.NewDecoder(io.LimitReader(f, maxLatestBytes)).Decode(&latest)
	return err == nil && latest.Format > 0 && latest.Run != "" && latest.Job != "" && latest.Outputs != ""
}
