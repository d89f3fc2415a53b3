package httpapi

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// formOf returns a body with the boundary B. Each part is "NAME[;FILENAME]=CONTENT".
func formOf(parts ...string) string {
	var b strings.Builder
	for _, part := range parts {
		head, content, _ := strings.Cut(part, "=")
		name, file, _ := strings.Cut(head, ";")
		fmt.Fprintf(&b, "--B\r\nContent-Disposition: form-data; name=%q; filename=%q\r\n\r\n%s\r\n", name, file, content)
	}
	return b.String() + "--B--\r\n"
}

func TestFormsAreRejected(t *testing.T) {
	many := []string{"jobspec=x"}
	for i := range jobspec.MaxFiles + 1 {
		many = append(many, fmt.Sprintf("file;%d=", i))
	}
	whole := formOf("jobspec=x", "file;a=content")
	for body, want := range map[string]string{
		formOf("jobspec=x", "file;../a="):                  "plain path",
		formOf("jobspec=x", "file;/etc/a="):                "plain path",
		formOf("jobspec=x", "file;a/../../b="):             "plain path",
		formOf("jobspec=x", "file;a=", "file;./a="):        "two files",
		formOf("jobspec=x", "file="):                       "no name",
		formOf("jobspec=x", "jobspec=y"):                   "second jobspec",
		formOf("jobspec=x", "var=day"):                     "NAME=VALUE",
		formOf("jobspec=x", "files;a="):                    "unknown field",
		formOf("file;a="):                                  "no jobspec",
		formOf("jobspec=" + strings.Repeat("x", 1<<20+10)): "too large",
		formOf(many...):                                    "too many files",
		whole[:len(whole)-12]:                              "cannot be read",
	} {
		if _, err := readJobForm(strings.NewReader(body), "B"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.200q: got %v, want %q", body, err, want)
		}
	}
}

// FuzzJobForm: whatever is accepted has only local paths, and can be searched for scripts.
func FuzzJobForm(f *testing.F) {
	f.Add([]byte(formOf("jobspec;j.hcl=x", "file;a.sh=. lib/b.sh # c/", "file;lib/b.sh=cat c/*", "file;c/d=", "var=a=b", "id=x")))
	f.Fuzz(func(t *testing.T, body []byte) {
		form, err := readJobForm(bytes.NewReader(body), "B")
		if err != nil {
			return
		}
		job := &sheaf.Job{Task: sheaf.Task{Driver: "exec", Config: map[string]any{"args": []any{"-c", "sh a.sh", sheaf.ShellName}}}}
		if err := form.complete(t.Context(), []*sheaf.Job{job}); err != nil && sheaf.ClassOf(err) != sheaf.Invalid {
			t.Fatal(err)
		}
		for _, file := range job.Task.Files {
			if !filepath.IsLocal(file.Path) || !bytes.Equal(file.Data, form.files[file.Path]) {
				t.Errorf("got the file %q, which was not sent", file.Path)
			}
		}
	})
}

func TestEveryJobGetsEveryFile(t *testing.T) {
	form, err := readJobForm(strings.NewReader(formOf("jobspec=a", "file;a.txt=A")), "B")
	if err != nil {
		t.Fatal(err)
	}
	var jobs []*sheaf.Job
	for _, script := range []string{"cat a.txt", "cat $(echo a).$EXTENSION"} {
		config := map[string]any{"command": "bash", "args": []any{"-c", script, sheaf.ShellName}}
		jobs = append(jobs, &sheaf.Job{Task: sheaf.Task{Driver: "exec", Config: config}})
	}
	if err := form.complete(t.Context(), jobs); err != nil || len(jobs[1].Task.Files) != 1 {
		t.Errorf("got %v and %v, want the file that only the other job names", jobs[1].Task.Files, err)
	}
}

// TestFormOfBrowser: a browser has changed the line ends of a text field, and dropped the folder of a file.
func TestFormOfBrowser(t *testing.T) {
	form, err := readJobForm(strings.NewReader(formOf("jobspec=a\r\nb", "var=v=c\r\nd", "file;x.sh=e\r\n")), "B")
	if err != nil || string(form.jobspec) != "a\nb" || form.vars["v"] != "c\nd" || string(form.files["x.sh"]) != "e\r\n" {
		t.Fatalf("got %+v and %v, want LF in the text fields only", form, err)
	}
	for script, want := range map[string]string{"sh lib/x.sh": "filename=lib/x.sh", "sh *.sh": "", "cp * o/x.sh": "", "sh $d/x.sh": ""} {
		job := &sheaf.Job{Outputs: []sheaf.Output{{Name: "o"}},
			Task: sheaf.Task{Driver: "exec", Config: map[string]any{"command": "bash", "args": []any{"-c", script, sheaf.ShellName}}}}
		err := form.complete(t.Context(), []*sheaf.Job{job})
		if want == "" && (err != nil || len(job.Task.Files) != 1) || want != "" && !strings.Contains(phrase.WithHint(err), want) {
			t.Errorf("%s: got %d files and %v, want the file or an error with %q", script, len(job.Task.Files), err, want)
		}
	}
}
