package httpapi

import (
	"context"
	"encoding/hex"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/outputs"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// mergedFile sends a file of the merged result: its parts, one after the other.
func (a *API) mergedFile(w http.ResponseWriter, r *http.Request, in *struct {
	RunRead
	Path string `query:"path" required:"true" maxLength:"4200" doc:"name of the output and path within it"`
}) error {
	snap, run, headers, err := a.lookup(r.Context(), in.ReadParams, in.RunParams)
	if err != nil {
		return err
	}
	output, path, _ := strings.Cut(in.Path, "/")
	missing := sheaf.NotFound.Errorf("the result of run %s has no file %q", run.ID, in.Path).WithField("path").
		WithHintf("`agent job results %s` lists them", run.ID)
	if len(run.Job.Results()) == 0 || hasEmptyResult(run) {
		return missing
	}
	stream, node, err := a.openMergedManifest(r.Context(), snap, run,
		&wire.ResultPaths{Output: output, From: []byte(path), Before: []byte(path + "\x00")})
	if err != nil {
		return err
	}
	var file *sheaf.File
	body := &startedWriter{to: w}
	err = outputs.FindFiles(readPieces(node, stream.Recv), output, path, outputs.FileVisitor{
		File: func(f sheaf.File) error {
			if f.Path != path || f.Link != "" {
				return missing
			}
			file = &f
			// Without a Content-Length, a caller also detects an error after the last byte.
			headers.write(w)
			w.Header().Set("Content-Type", "application/octet-stream")
			return nil
		},
		Part: func(p sheaf.Part) error { return a.copyPart(r.Context(), body, snap, run, file, p) },
	})
	switch {
	case err != nil && body.started:
		panic(http.ErrAbortHandler) // the data already sent cannot be retracted
	case err == nil && file == nil:
		return missing
	}
	return withLossHint(run, err)
}

// copyPart copies a part of a merged file from the node that has it now, and verifies it.
func (a *API) copyPart(ctx context.Context, w io.Writer, snap *state.Snapshot, run *state.Run, f *sheaf.File, part sheaf.Part) error {
	if part.Size == 0 {
		return nil
	}
	if _, err := parsePartition(run, strconv.Itoa(part.Partition)); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p, path := snap.Partition(run, part.Partition), f.Path
	if part.Path != "" {
		path = part.Path
	}
	body, err := part.Open(0, 0, func(offset, length int64) (io.ReadCloser, error) {
		if err := a.checkStored(snap, run, p); err != nil {
			return nil, err
		}
		producerRun, producerIndex := producer(run, p)
		stream, node, err := a.openFile(ctx, p, &wire.ReadFileRequest{
			Run: string(producerRun), Partition: uint32(producerIndex), Attempt: part.Attempt, Output: f.Output, Path: []byte(path),
			Offset: uint64(offset),
			Length: uint64(length),
		})
		if err != nil {
			return nil, err
		}
		return io.NopCloser(readPieces(node, stream.Recv)), nil
	})
	if err != nil {
		return err
	}
	defer body.Close()
	sum := f.Hash(part)
	if _, err := io.Copy(io.MultiWriter(w, sum), body); err != nil {
		return err
	}
	if hex.EncodeToString(sum.Sum(nil)) != part.SHA256 {
		return sheaf.Conflict.Errorf("file %q of partition %d does not match its digest", path, part.Partition).
			WithHint("it was changed on its node; run the job again with -rerun")
	}
	return nil
}

// startedWriter records whether anything was written.
type startedWriter struct {
	to      io.Writer
	started bool
}

func (w *startedWriter) Write(b []byte) (int, error) {
	w.started = true
	return w.to.Write(b)
}
