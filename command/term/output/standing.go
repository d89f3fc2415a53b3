package output

import (
	"fmt"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// NextStart describes when a standing job starts next.
func NextStart(job sheaf.Standing) string {
	switch {
	case job.Paused:
		return "paused"
	case job.Next == nil && len(job.OnChange) > 0:
		return "starts " + Trigger(job)
	case job.Cron == "" && job.Next == nil:
		return "starts on request"
	case job.Next == nil:
		return "no further start"
	case job.Delayed != "":
		return "next start " + job.Next.Local().Format(StartFormat) + ", delayed: " + job.Delayed
	}
	next := "next start " + job.Next.Local().Format(StartFormat)
	if trigger := Trigger(job); trigger != "" {
		next += ", and " + trigger
	}
	return next
}

// maxNamedUploads is how many uploads and files FixedUploads names.
const maxNamedUploads = 5

// FixedUploads points out that the uploads and sent files of a standing job do not follow their originals. It returns "" without
// any, or without a job.
func FixedUploads(job *sheaf.Job) string {
	if job == nil {
		return ""
	}
	var uploads []string
	note := func(source, name string) {
		if _, _, ok := sheaf.CutUpload(source); ok {
			uploads = append(uploads, name)
		}
	}
	for _, in := range job.Inputs {
		note(in.Source, fmt.Sprintf("input %q", in.Name))
	}
	for _, t := range job.Tasks() {
		for _, f := range sheaf.TaskFiles(t) {
			note(f.URL, fmt.Sprintf("the %s of task %q", f.Argument, t.Name))
		}
		for _, f := range t.Files {
			uploads = append(uploads, fmt.Sprintf("file %q", f.Path))
		}
	}
	if uploads == nil {
		return ""
	}
	if more := len(uploads) - maxNamedUploads; more > 0 {
		uploads = append(uploads[:maxNamedUploads], fmt.Sprintf("and %d more", more))
	}
	return "every run reads " + strings.Join(uploads, ", ") + " as uploaded, without later changes\n" +
		"to send changes, submit the job again; to follow them, use a source that the clients can read"
}
