package httpapi

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"mime"
	"mime/multipart"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/jobfiles"
)

// formType is the media type of curl -F.
const formType = "multipart/form-data"

const (
	// maxFormBody leaves room for a table beside the files of a job.
	maxFormBody = 8 << 20
	// maxFormValues bounds the fields that are no files.
	maxFormValues = 1000
	maxPathBytes  = 1024
	maxNameBytes  = 255
)

// escapesOfBrowsers undoes what browsers and curl do to the name of a file.
var escapesOfBrowsers = strings.NewReplacer("%22", `"`, "%0D", "\r", "%0A", "\n")

// jobForm is a submission of a jobspec with its files.
type jobForm struct {
	name         string // of the jobspec's file; may be ""
	jobspec      []byte
	files        jobfiles.Bundle
	vars, params map[string]string
	id           string
}

// readJobForm reads a body of formType. The caller limits its size.
func readJobForm(body io.Reader, boundary string) (*jobForm, error) {
	f := &jobForm{files: jobfiles.Bundle{}, vars: map[string]string{}, params: map[string]string{}}
	parts := multipart.NewReader(body, boundary)
	for values := 0; values <= maxFormValues; {
		part, err := parts.NextRawPart()
		if err == io.EOF { //nolint:errorlint // a wrapped one means that the body is cut off
			return f, f.checkComplete()
		}
		if err != nil {
			return nil, malformedForm(err)
		}
		// Part.FileName would drop the directories.
		_, disposition, err := mime.ParseMediaType(part.Header.Get("Content-Disposition"))
		if err != nil {
			return nil, malformedForm(err)
		}
		if name := escapesOfBrowsers.Replace(disposition["filename"]); disposition["name"] == "file" {
			err = f.addFile(name, part)
		} else {
			values++
			err = f.addValue(disposition["name"], name, part)
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, sheaf.TooLarge.New("the form has too many fields").WithLimitf("%d", maxFormValues)
}

func malformedForm(err error) error {
	return sheaf.Invalid.New("the form cannot be read").WithCause(err)
}

func (f *jobForm) checkComplete() error {
	if f.jobspec == nil {
		return sheaf.Invalid.New("the form has no jobspec").WithField("jobspec").WithHint("add -F jobspec=@job.hcl")
	}
	return nil
}

func (f *jobForm) addFile(name string, content io.Reader) (err error) {
	name = strings.TrimPrefix(name, "./")
	switch {
	case name == "":
		return sheaf.Invalid.New("a file has no name").WithField("file").WithHint("write -F file=@NAME")
	case !isLocalPath(name):
		return sheaf.Invalid.Errorf("file %.200q does not have a plain path below the jobspec's folder", name).WithField("file").
			WithHint("write it as in lib/a.py")
	case f.files[name] != nil:
		return sheaf.Invalid.Errorf("the form has two files %q", name).WithField("file").
			WithHint("give them their folders, as in -F 'file=@lib/a.py;filename=lib/a.py'")
	case len(f.files) == jobspec.MaxFiles:
		return sheaf.TooLarge.New("the form has too many files").WithField("file").WithLimitf("%d", jobspec.MaxFiles).
			WithHint("make them an input")
	}
	if f.files[name], err = io.ReadAll(content); err != nil {
		return malformedForm(err)
	}
	return nil
}

func isLocalPath(name string) bool {
	for element := range strings.SplitSeq(name, "/") {
		if len(element) > maxNameBytes {
			return false
		}
	}
	return fs.ValidPath(name) && name != "." && len(name) <= maxPathBytes && !strings.ContainsAny(name, "\x00\\")
}

func (f *jobForm) addValue(field, fileName string, content io.Reader) error {
	data, err := io.ReadAll(io.LimitReader(content, jobspec.MaxJob+1))
	if fileName == "" && len(data) <= jobspec.MaxJob { // browsers end each line of a text field with CRLF
		data = bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n"))
	}
	switch {
	case err != nil:
		return malformedForm(err)
	case len(data) > jobspec.MaxJob:
		return sheaf.TooLarge.Errorf("field %.64q is too large", field).WithLimit(sheaf.Size(jobspec.MaxJob).String())
	case field == "jobspec" && f.jobspec == nil:
		f.name, f.jobspec = fileName, data
	case field == "id" && f.id == "":
		f.id = string(data)
	case field == "jobspec", field == "id":
		return sheaf.Invalid.Errorf("the form has a second %s", field).WithField(field)
	case field == "var":
		return assign(f.vars, field, string(data))
	case field == "param":
		return assign(f.params, field, string(data))
	default:
		return sheaf.Invalid.Errorf("the form has an unknown field %.64q", field).WithHint("it takes jobspec, file, var, param and id")
	}
	return nil
}

func assign(values map[string]string, field, assignment string) error {
	name, value, ok := strings.Cut(assignment, "=")
	if !ok || !utf8.ValidString(assignment) {
		return sheaf.Invalid.Errorf("%s %.64q is not NAME=VALUE in UTF-8", field, assignment).WithField(field)
	}
	values[name] = value
	return nil
}

// checkFileBytes rejects more content than a job holds. The command line would leave such files behind, but these were sent on purpose.
// Tables do not count.
func (f *jobForm) checkFileBytes(tables []string) error {
	size := 0
	for name, data := range f.files {
		if !slices.Contains(tables, name) {
			size += len(data)
		}
	}
	if size > jobspec.MaxFileBytes {
		return filesTooLarge()
	}
	return nil
}

func filesTooLarge() error {
	return sheaf.TooLarge.New("the files of the form are too large").WithField("file").
		WithLimitf("%s in all, and %s with a table", sheaf.Size(jobspec.MaxFileBytes), sheaf.Size(maxFormBody)).
		WithHint("make large ones an input, or submit with `agent job run -upload`")
}

// complete gives the jobs their files and their tables.
func (f *jobForm) complete(ctx context.Context, jobs []*sheaf.Job) error {
	var tables []string
	for _, job := range jobs {
		if name := unreadTable(job); name != "" {
			tables = append(tables, name)
		}
	}
	if err := f.checkFileBytes(tables); err != nil {
		return err
	}
	if err := f.files.Attach(ctx, jobs, f.name, tables); err != nil {
		return err
	}
	for _, job := range jobs {
		jobspec.Inherit(job, jobs)
		if err := f.readTable(ctx, job, jobs); err != nil {
			return err
		}
		jobspec.CutSources(job, jobs, nil)
	}
	_, err := jobspec.CheckStages(jobs)
	return err
}

// unreadTable returns the name of the file with a job's rows, or "".
func unreadTable(job *sheaf.Job) string {
	if s := job.Split; s != nil && s.Rows != nil && s.Rows.File != "" && len(s.Rows.Columns) == 0 {
		return path.Clean(s.Rows.File)
	}
	return ""
}

func (f *jobForm) readTable(ctx context.Context, job *sheaf.Job, all []*sheaf.Job) error {
	name := unreadTable(job)
	if name == "" {
		return nil
	}
	if f.files[name] == nil {
		return sheaf.Invalid.Errorf("the table %q is not in the request", name).WithField("split.rows").WithHint("send it as a file")
	}
	t, err := jobspec.ReadTable(ctx, bytes.NewReader(f.files[name]), job, all)
	if err != nil {
		return err
	}
	return t.CheckJob(job)
}
