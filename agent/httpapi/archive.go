package httpapi

import (
	"archive/zip"
	"context"
	"io"
	"io/fs"
	"net/http"
	"strings"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/outputs"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// archive sends a directory of the merged result as a ZIP file. It does not compress, so that it costs the server no CPU time.
func (a *API) archive(w http.ResponseWriter, r *http.Request, in *struct {
	RunRead
	Path string `query:"path" maxLength:"4200" doc:"name of an output and a directory within it; default: all outputs"`
}) error {
	snap, run, headers, err := a.lookup(r.Context(), in.ReadParams, in.RunParams)
	if err != nil {
		return err
	}
	headers.write(w)
	w.Header().Set("Content-Type", "application/zip")
	body := &startedWriter{to: w}
	z := &resultArchive{api: a, snap: snap, run: run, zip: zip.NewWriter(body), dir: strings.Trim(in.Path, "/")}
	output, within, _ := strings.Cut(z.dir, "/")
	for _, o := range run.Job.Results() {
		if err == nil && !hasEmptyResult(run) && (output == "" || output == o.Name) {
			err = z.add(r.Context(), o.Name, within)
		}
	}
	if err == nil && z.files == 0 {
		return sheaf.NotFound.Errorf("the result of run %s has no files in %q", run.ID, in.Path).WithField("path").
			WithHintf("`agent job results %s` lists them", run.Arguments())
	}
	if err == nil {
		err = z.zip.Close()
	}
	if err != nil && body.started {
		panic(http.ErrAbortHandler) // the data already sent cannot be retracted
	}
	return withLossHint(run, err)
}

// resultArchive is a ZIP file under construction. Its paths begin with the last name of dir.
type resultArchive struct {
	api   *API
	snap  *state.Snapshot
	run   *state.Run
	zip   *zip.Writer
	dir   string
	files int
}

// add adds the files below a directory of an output.
func (z *resultArchive) add(ctx context.Context, output, dir string) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	paths := &wire.ResultPaths{Output: output, From: []byte(dir), Before: prefixEnd(dir)}
	stream, node, err := z.api.openMergedManifest(ctx, z.snap, z.run, paths)
	if err != nil {
		return err
	}
	var file sheaf.File
	var content io.Writer
	return outputs.FindFiles(readPieces(node, stream.Recv), output, dir, outputs.FileVisitor{
		File: func(f sheaf.File) (err error) {
			file = f
			z.files++
			header := &zip.FileHeader{Name: (f.Output + "/" + f.Path)[strings.LastIndexByte(z.dir, '/')+1:], Modified: f.Modified}
			header.SetMode(fs.FileMode(f.Mode).Perm())
			if f.Link != "" {
				header.SetMode(fs.ModeSymlink | fs.ModePerm)
			}
			if content, err = z.zip.CreateHeader(header); err == nil {
				_, err = io.WriteString(content, f.Link)
			}
			return err
		},
		Part: func(p sheaf.Part) error {
			if file.Link != "" {
				return nil
			}
			return z.api.copyPart(ctx, content, z.snap, z.run, &file, p)
		},
	})
}
