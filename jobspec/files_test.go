package jobspec

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/sheaf"
)

func drawFiles(r *rapid.T) []sheaf.JobFile {
	var files []sheaf.JobFile
	for i := range rapid.IntRange(0, 3).Draw(r, "files") {
		f := sheaf.JobFile{Path: strings.ReplaceAll(drawString.Draw(r, "file"), "/", "") + string(rune('a'+i)),
			Executable: rapid.Bool().Draw(r, "executable")}
		if i > 0 {
			f.Path = "lib/" + f.Path
		}
		f.Data = rapid.OneOf(rapid.SliceOf(rapid.Byte()), rapid.Map(rapid.SliceOf(drawString), func(lines []string) []byte {
			return []byte(strings.Join(append(lines, ""), "\n"))
		})).Draw(r, "data")
		if f.Data == nil {
			f.Data = []byte{}
		}
		files = append(files, f)
	}
	return files
}

const jobWithFiles = `job "j" {
  task "t" {
    driver = "mock"
    FILES
  }
}`

func TestTaskFiles(t *testing.T) {
	for _, tt := range []struct {
		files   string
		want    []sheaf.JobFile
		wantErr string
	}{
		{`file "lib/a b.json" {}`, []sheaf.JobFile{{Path: "lib/a b.json"}}, ""},
		{"file \"u\u0308$\U000E01EFu\u0308\" {}", []sheaf.JobFile{{Path: "u\u0308$\U000E01EFu\u0308"}}, ""}, // names are bytes
		{"file \"x\" {\n content = \"\"\n}", []sheaf.JobFile{{Path: "x", Data: []byte{}}}, ""},
		{"file \"x\" {\n content = <<E\n#!/bin/sh\necho $${A} %%{B} \\n\nE\nexecutable = true\n}",
			[]sheaf.JobFile{{Path: "x", Data: []byte("#!/bin/sh\necho ${A} %{B} \\n\n"), Executable: true}}, ""},
		{"file \"x\" {\n base64 = \"AAE=\"\n}", []sheaf.JobFile{{Path: "x", Data: []byte{0, 1}}}, ""},
		{"file \"x\" {\n base64 = \"AAE\"\n}", nil, "base64 cannot be decoded"},
		{"file \"x\" {\n base64 = \"\"\n content = \"\"\n}", nil, "both content and base64"},
		{"file \"x\" {\n content = [1]\n}", nil, "not a string"},
		{`file "/etc/passwd" {}`, nil, `"/etc/passwd" of a file is absolute`},
		{`file "../x" {}`, nil, `"../x" of a file contains ..`},
		{`file "a//b" {}`, nil, `write "a/b"`},
		{`file "" {}`, nil, "no name"},
		{"file \"x\" {}\nfile \"x\" {}", nil, `two files "x"`},
		{"file \"x/y/z\" {}\nfile \"x\" {}", nil, `file "x/y/z" needs a directory where the file "x" is`},
	} {
		job, _, err := Eval(Source{Name: "job.hcl", Dir: "/srv", Data: []byte(strings.Replace(jobWithFiles, "FILES", tt.files, 1))},
			Options{Drivers: drivers})
		if tt.wantErr != "" {
			if err == nil || !strings.Contains(err.Error(), tt.wantErr) {
				t.Errorf("%s: got %v, want %q", tt.files, err, tt.wantErr)
			}
			continue
		}
		if err != nil {
			t.Errorf("%s: %v", tt.files, err)
			continue
		}
		got, _ := json.Marshal(job.Task.Files)
		if want, _ := json.Marshal(tt.want); !bytes.Equal(got, want) {
			t.Errorf("%s: got %s, want %s", tt.files, got, want)
		}
	}
}

// TestUnreadFiles checks that a server gets no job with files that the command has not read.
func TestUnreadFiles(t *testing.T) {
	job := &sheaf.Job{Name: "j", Task: sheaf.Task{Name: "t", Driver: "mock", Files: []sheaf.JobFile{{Path: "x"}}}}
	Defaults(job)
	text, err := json.Marshal(job)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := ParseJSON(text, drivers); err == nil || !strings.Contains(err.Error(), `"x" has no data`) {
		t.Errorf("ParseJSON: %v", err)
	}
	if _, _, err := Eval(Source{Name: "job.hcl", Data: []byte(strings.Replace(jobWithFiles, "FILES", `file "x" {}`, 1))},
		Options{}); err == nil {
		t.Error("got no error, want one for a file without a directory to read it from")
	}
}

// TestLargestFiles checks that the permitted bytes fit into a job and its HCL, and that one more does not.
func TestLargestFiles(t *testing.T) {
	random := make([]byte, MaxFileBytes)
	source := rand.NewChaCha8([32]byte{})
	_, _ = source.Read(random)
	half := MaxFileBytes / 2
	job := &sheaf.Job{Name: "j", Task: sheaf.Task{Name: "t", Driver: "mock",
		Files: []sheaf.JobFile{{Path: "a", Data: random[:half]}, {Path: "b", Data: random[half:]}}}}
	Defaults(job)
	if err := Check(job, drivers); err != nil {
		t.Fatal(err)
	}
	want, err := json.Marshal(job)
	if err != nil {
		t.Fatal(err)
	}
	got, _, err := Parse(t.Context(), Source{Name: "job.hcl", Data: Write(job)}, Options{Drivers: drivers})
	if err != nil {
		t.Fatal(err)
	}
	if text, _ := json.Marshal(got); !bytes.Equal(text, want) {
		t.Error("got a different job from its HCL, want the same")
	}
	job.Task.Files = append(job.Task.Files, sheaf.JobFile{Path: "c", Data: []byte{1}})
	if err := Check(job, drivers); err == nil || !strings.Contains(err.Error(), `"a" with 262,144`) {
		t.Errorf("one byte more: got %v, want an error that names the largest file", err)
	}
}

func TestHome(t *testing.T) {
	text := `job "j" {
  input "i" {
    source = "~/data"
    mount  = "/in"
  }
  task "t" {
    driver = "mock"
  }
}`
	for home, want := range map[string]string{"/home/ann": "file:///home/ann/data", "": "file:///srv/~/data"} {
		job, _, err := Eval(Source{Name: "job.hcl", Dir: "/srv", Home: home, Data: []byte(text)}, Options{Drivers: drivers})
		if err != nil || job.Inputs[0].Source != want {
			t.Errorf("home %q: got %+v, %v, want %s", home, job, err, want)
		}
	}
}
