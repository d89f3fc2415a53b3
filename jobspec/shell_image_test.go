package jobspec

import (
	"reflect"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/sheaf"
)

func evalBody(body string, forImage bool) (*sheaf.Job, error) {
	job, _, err := Eval(Source{Name: "j.hcl", Dir: "/p", Data: []byte("job \"j\" {\n" + body + "\n}\n")},
		Options{Drivers: schema.BuiltIn(), ForImage: forImage})
	return job, err
}

// TestShortFormIsWritten: each of these prints as it was written, apart from the layout, and gives the same job again.
func TestShortFormIsWritten(t *testing.T) {
	const output = "output \"o\" {\npath = \"/o\"\n}\n"
	const reduce = output + "reduce \"r\" {\n"
	for _, body := range []string{
		`shell = "true"`,
		"image = \"a\"\nenv = {\nA = \"${partition.index}\"\n}\nshell = \"echo x/${partition.index} $HOME $${A} ${attempt}\"",
		`shell = "echo \"a ${partition.index}\" ${partition.index}"`,
		"shell = <<END\necho a\necho ${partition.index}\nEND",
		"image = \"a\"\nshell = \"true\"\ntask \"shell\" {\nnetwork = \"none\"\n}",
		"image = \"a\"\nshell = \"true\"\ntask \"t\" {\ndriver = \"apptainer\"\n" +
			"config {\nwritable_root = true\n}\nawait_background = false\n}",
		"image = \"a\"\nshell = \"true\"\n" + reduce + "shell = \"true\"\n}",
		"image = \"a\"\nshell = \"true\"\n" + reduce + "image = \"\"\nshell = \"true\"\n}",
		"image = \"a\"\nshell = \"true\"\n" + reduce + "image = \"b\"\nshell = \"true\"\n}",
	} {
		body = strings.ReplaceAll(body, "END", heredocDelimiter)
		job, err := evalBody(body, false)
		if err != nil {
			t.Fatalf("%s: %v", body, err)
		}
		text := Write(job)
		again, _, err := Eval(Source{Data: text}, Options{Drivers: schema.BuiltIn()})
		if err != nil || !reflect.DeepEqual(again, job) {
			t.Errorf("got %v and another job from\n%s", err, text)
		}
		if got, want := strings.Fields(string(text)), strings.Fields("job \"j\" { "+body+" }"); !reflect.DeepEqual(got, want) {
			t.Errorf("got\n%swant\n%s", text, body)
		}
	}
}

func TestImageDefaults(t *testing.T) {
	job, err := evalBody("image = \"a\"\nshell = \"true\"\ntask \"t\" {\nconfig { registry_secret = \"s\" }\nnetwork = \"none\"\n}\n"+
		"output \"o\" {}\nreduce \"r\" { shell = \"true\" }", false)
	if err != nil {
		t.Fatal(err)
	}
	task, reduce := job.Task, job.Reduce.Task
	if job.Backups || task.Network != sheaf.NetworkNone || !task.NetworkStated || reduce.Network != sheaf.NetworkHost {
		t.Errorf("got backups %t, and the networks %s and %s; want false, none and host", job.Backups, task.Network, reduce.Network)
	}
	if !reduce.IsShellInImage() || reduce.Config["image"] != "a" || reduce.Config[sheaf.RegistrySecret] != "s" {
		t.Errorf("got the reduce %v, want the job's image and login", reduce.Config)
	}
	for body, want := range map[string]string{"": sheaf.NetworkHost, `task "t" { network = "none" }`: sheaf.NetworkNone} {
		job, err := evalBody("shell = \"true\"\n"+body, true)
		if err != nil || job.WithImage("a").Task.Network != want || job.Task.Driver != "exec" {
			t.Errorf("%q with a later image: got %v, want the network %s in a copy", body, err, want)
		}
	}
}

func TestImageErrors(t *testing.T) {
	const task = "task \"t\" {\ndriver = \"exec\"\nconfig { command = \"true\" }\n}\n"
	for body, want := range map[string]string{
		task + `image = "a"`: "image belongs beside shell",
		task + `env = {}`:    "env belongs in the task",
		"shell = \"true\"\nenv = {}\ntask \"t\" { env = {} }":                       "second env",
		"image = \"a\"\nshell = \"true\"\ntask \"t\" { driver = \"exec\" }":         "cannot run an image",
		"image = \"a\"\nshell = \"true\"\ntask \"t\" {\nconfig { cwd = \"/a\" }\n}": `"cwd" in the task's config`,
	} {
		if _, err := evalBody(body, false); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", body, err, want)
		}
	}
}
