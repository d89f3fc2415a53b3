package jobfiles

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/ignore"
)

// newProject returns the directory of a job with a shell, a secret named token, and -secret with the file pass.txt.
func newProject(t *testing.T, script string, isLasting bool) (*Dir, *sheaf.Job) {
	t.Helper()
	root := t.TempDir()
	for name, content := range map[string]string{
		".env": "A=1", ".env.example": "A=", "token": "t", "pass.txt": "p", "words.txt": "w",
		"comment.py": "# settings are in \".env\"\nprint(1)\n", "reads.py": "open(\".env\")\n",
	} {
		if err := os.WriteFile(filepath.Join(root, name), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	filter, err := ignore.Open(root)
	if err != nil {
		t.Fatal(err)
	}
	job := &sheaf.Job{Name: "j", Task: sheaf.Task{Driver: "exec", Secrets: []sheaf.TaskSecret{{Name: "token", Env: "KEY"}},
		Config: map[string]any{"command": "bash", "args": []any{"-c", shellscript.StrictMode + script, sheaf.ShellName}}}}
	options := Options{SecretFiles: []string{filepath.Join(root, "pass.txt")}, IsLasting: isLasting}
	return NewDir(jobspec.Source{Name: "j.hcl", Dir: root}, []*sheaf.Job{job}, filter, options), job
}

func attached(job *sheaf.Job) string {
	var names []string
	for _, f := range job.Task.Files {
		names = append(names, f.Path)
	}
	return strings.Join(names, " ")
}

func TestScriptsSendOnlyTheSecretsThatTheyName(t *testing.T) {
	for script, want := range map[string]string{
		"cat words.txt":                  "words.txt",
		"cat .env.example":               ".env.example",
		"echo Authorization: token $KEY": "",
		"cat token pass.txt":             "",
		"cat *.txt":                      "words.txt",
		"cat words.txt # and not .env":   "words.txt",
		"python3 comment.py":             "comment.py",
		". ./.env":                       ".env",
		"python3 reads.py":               "reads.py .env",
	} {
		for _, isLasting := range []bool{false, true} {
			d, job := newProject(t, script, isLasting)
			err := d.AttachScripts(t.Context(), job, &job.Task, nil)
			if isLasting && strings.HasSuffix(want, ".env") {
				if err == nil || !strings.Contains(err.Error(), `secret file ".env"`) {
					t.Errorf("%q on a lasting cluster: got %v, want an error about .env", script, err)
				}
			} else if got := attached(job); err != nil || got != want {
				t.Errorf("%q, lasting = %t: got %q, %v, want %q", script, isLasting, got, err, want)
			}
		}
	}
}

func TestFileBlockSendsASecret(t *testing.T) {
	d, job := newProject(t, ". ./.env", true)
	job.Task.Files = []sheaf.JobFile{{Path: ".env", Data: []byte("A=1")}}
	if err := d.AttachScripts(t.Context(), job, &job.Task, nil); err != nil || attached(job) != ".env" {
		t.Errorf("got %q, %v, want .env", attached(job), err)
	}
}

func TestMissedSecretsAreNotSent(t *testing.T) {
	d, job := newProject(t, "true", false)
	for _, name := range []string{".env", "token", "pass.txt", "words.txt"} {
		d.AttachFile(job, name)
	}
	if got := attached(job); got != "words.txt" {
		t.Errorf("got %q, want only words.txt", got)
	}
}
