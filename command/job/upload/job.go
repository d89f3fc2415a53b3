package upload

import (
	"bytes"
	"context"
	"io"
	"net/url"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// jobSender uploads the files of one job.
type jobSender struct {
	client   *api.Client
	progress func(label string) func(Progress) // may be nil
	upload   func(context.Context, *api.Client, Tree, func(Progress)) (Result, error)
	readers  map[string][]reader // by source
}

func newJobSender(client *api.Client, job *sheaf.Job, progress func(string) func(Progress)) jobSender {
	if job.Namespace != sheaf.DefaultNamespace && job.Namespace != "" {
		client = client.InNamespace(job.Namespace)
	}
	return jobSender{client, progress, Send, findReaders([]*sheaf.Job{job}, Screen{})}
}

func (s jobSender) send(ctx context.Context, label string, tree Tree) (string, error) {
	var onProgress func(Progress)
	if s.progress != nil {
		onProgress = s.progress(label)
	}
	result, err := s.upload(ctx, s.client, tree, onProgress)
	return result.URL, err
}

// Resolve uploads what a job needs from this machine, and makes the job refer to the uploads: its inputs with Upload, and the
// files of its tasks that do not fit in a job. progress may be nil.
func Resolve(ctx context.Context, client *api.Client, job *sheaf.Job, progress func(label string) func(Progress)) error {
	return newJobSender(client, job, progress).resolve(ctx, job)
}

func (s jobSender) resolve(ctx context.Context, job *sheaf.Job) error {
	for i := range job.Inputs {
		in := &job.Inputs[i]
		if !in.Upload {
			continue
		}
		_, name, _ := sheaf.CutStartReference(in.Source)
		if job.Templated && name != "" {
			return sheaf.Invalid.Errorf("cannot upload input %q: its source depends on ${%s}", in.Name, name).WithField("upload").
				WithHint("upload the directory above, and use the value in the glob")
		}
		if job.Trigger != nil && slices.Contains(job.Trigger.OnChange, in.Name) {
			return sheaf.Invalid.Errorf("cannot upload input %q: an upload never changes, so it would trigger no run", in.Name).
				WithField("upload").WithHint("leave it out of on_change, or let the clients read it")
		}
		source, err := s.send(ctx, "input "+in.Name, Tree{Root: LocalPath(in.Source), ByTime: job.ByTime, readers: s.readers[in.Source]})
		if err != nil {
			return err
		}
		in.Source, in.Upload = source, false
	}
	for _, f := range jobspec.LargeFiles(job) {
		data := f.Data
		file := File{Path: f.Path, Size: int64(len(data)), Open: func() (io.ReadCloser, error) {
			return io.NopCloser(bytes.NewReader(data)), nil
		}}
		source, err := s.send(ctx, "file "+f.Path, Tree{Files: []File{file}})
		if err != nil {
			return err
		}
		f.SHA256 = f.Digest()
		f.Source, f.Data = source, nil
	}
	return nil
}

// ResolveLocal is [Resolve] for an agent on this machine, which reads inputs in place.
func ResolveLocal(ctx context.Context, client *api.Client, job *sheaf.Job) error {
	for i := range job.Inputs {
		job.Inputs[i].Upload = false
	}
	return Resolve(ctx, client, job, nil)
}

// eachProgram calls visit for each module and image archive of a job that is a path, with a function that replaces it by a URL.
func eachProgram(job *sheaf.Job, visit func(source string, replace func(url string))) {
	for _, t := range job.Tasks() {
		for _, argument := range []string{"module", "image"} {
			template, _ := t.Config[argument].(string)
			source, err := sheaf.Expand(template, func(string) (string, bool) { return "", false })
			prefix := ""
			if argument == "image" {
				prefix, source, _ = sheaf.CutArchive(source)
			}
			isLocal := strings.HasPrefix(source, "file://") || strings.HasPrefix(source, "/")
			if err == nil && isLocal {
				visit(source, func(url string) { t.Config[argument] = prefix + url })
			}
		}
	}
}

// LocalPrograms returns the modules and image archives of a job that are paths or file URLs.
func LocalPrograms(job *sheaf.Job) (sources []string) {
	eachProgram(job, func(source string, _ func(string)) { sources = append(sources, source) })
	return sources
}

func (s jobSender) resolvePrograms(ctx context.Context, job *sheaf.Job) (err error) {
	eachProgram(job, func(source string, replace func(string)) {
		if err != nil {
			return
		}
		var url string
		tree := Tree{Files: []File{{Path: "program", From: LocalPath(source)}}, NoTimes: true}
		if url, err = s.send(ctx, filepath.Base(source), tree); err == nil {
			replace(url)
		}
	})
	return err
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
