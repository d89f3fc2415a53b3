package upload

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// Resolve uploads what a job needs from this machine, and makes the job refer to the uploads: its inputs with Upload, and the
// files of its tasks that do not fit in a job. progress may be nil.
func Resolve(ctx context.Context, client *api.Client, job *sheaf.Job, progress func(label string) func(Progress)) error {
	if job.Namespace != sheaf.DefaultNamespace && job.Namespace != "" {
		client = client.InNamespace(job.Namespace)
	}
	send := func(label string, tree Tree) (string, error) {
		var onProgress func(Progress)
		if progress != nil {
			onProgress = progress(label)
		}
		result, err := Send(ctx, client, tree, onProgress)
		return result.URL, err
	}
	job.Inputs = slices.Clone(job.Inputs)
	for i := range job.Inputs {
		in := &job.Inputs[i]
		if !in.Upload {
			continue
		}
		if _, name, _ := sheaf.CutStartReference(in.Source); job.Templated && name != "" {
			return sheaf.Invalid.Errorf("cannot upload input %q: its source depends on ${%s}", in.Name, name).WithField("upload").
				WithHint("upload the directory above, and use the value in the glob")
		}
		source, err := send("input "+in.Name, Tree{Root: LocalPath(in.Source)})
		if err != nil {
			return err
		}
		in.Source, in.Upload = source, false
	}
	for _, t := range job.Tasks() {
		if err := resolveFiles(t, jobspec.MaxFileBytes/len(job.Tasks()), send); err != nil {
			return err
		}
	}
	return nil
}

// resolveFiles uploads the largest files of a task, until the others have at most limit bytes.
func resolveFiles(t *sheaf.Task, limit int, send func(string, Tree) (string, error)) error {
	t.Files = slices.Clone(t.Files)
	var bySize []*sheaf.JobFile
	for i := range t.Files {
		if limit -= len(t.Files[i].Data); !t.Files[i].Template {
			bySize = append(bySize, &t.Files[i])
		}
	}
	slices.SortStableFunc(bySize, func(a, b *sheaf.JobFile) int { return cmp.Compare(len(b.Data), len(a.Data)) })
	var files []File
	for _, f := range bySize {
		if data := f.Data; limit < 0 && len(data) > 0 {
			limit += len(data)
			files = append(files, File{Path: f.Path, Size: int64(len(data)),
				Open: func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(data)), nil }})
		}
	}
	if files == nil {
		return nil
	}
	source, err := send("the files of task "+t.Name, Tree{Files: files})
	if err != nil {
		return err
	}
	for _, f := range bySize[:len(files)] {
		f.SHA256, f.Source, f.Data = f.Digest(), source, nil
	}
	return nil
}

// LocalPath returns the path on this machine that a file URL names; see [jobspec.WindowsPath].
func LocalPath(source string) string {
	if u, err := url.Parse(source); err == nil && u.Scheme == "file" {
		source = u.Path
	}
	if runtime.GOOS != "windows" {
		return source
	}
	if share, ok := strings.CutPrefix(source, "/UNC/"); ok {
		return filepath.FromSlash("//" + share)
	}
	if drive := strings.TrimPrefix(source, "/"); filepath.VolumeName(drive) != "" {
		source = drive
	}
	return filepath.FromSlash(source)
}

// Printer returns a function that prints the progress of a slow upload: in place on a terminal, and otherwise rarely.
func Printer(w io.Writer, label string) func(Progress) {
	interval, end := 10*time.Second, "\n"
	if f, ok := w.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode()&os.ModeCharDevice != 0 {
			interval, end = time.Second/4, "\x1b[K\r"
		}
	}
	next, printed := time.Now().Add(max(interval, time.Second)), false
	return func(p Progress) {
		switch {
		case p.ToSend > 0 && p.Sent == p.ToSend:
			if printed && end != "\n" {
				_, _ = fmt.Fprint(w, end)
			}
			return
		case time.Now().Before(next):
			return
		case p.ToSend == 0:
			_, _ = fmt.Fprintf(w, "reading %s: %d files, %s%s", label, p.Files, sheaf.Size(p.Bytes).Rounded(), end)
		default:
			_, _ = fmt.Fprintf(w, "uploading %s: %s of %s%s", label, sheaf.Size(p.Sent).Rounded(), sheaf.Size(p.ToSend).Rounded(), end)
		}
		next, printed = time.Now().Add(interval), true
	}
}
