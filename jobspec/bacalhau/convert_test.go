package bacalhau_test

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/schema"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/jobspec/bacalhau"
	"github.com/sheaf-run/agent/sheaf"
)

var update = flag.Bool("update", false, "write what is expected anew")

// The expected result of each file, notes first, is next to it.
func TestConvert(t *testing.T) {
	files, err := filepath.Glob("testdata/*.[yj]*")
	if err != nil || len(files) < 6 {
		t.Fatalf("got %d files, %v, want at least 6", len(files), err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			src, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			job, notes, err := bacalhau.Convert(src, "fallback")
			if err != nil {
				t.Fatal(err)
			}
			var got bytes.Buffer
			for _, n := range notes {
				fmt.Fprintf(&got, "# %s\n", n)
			}
			text := jobspec.Write(job)
			got.Write(text)
			golden := strings.TrimSuffix(file, filepath.Ext(file)) + ".hcl"
			if *update {
				if err := os.WriteFile(golden, got.Bytes(), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			want, err := os.ReadFile(golden)
			if err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(got.Bytes(), want) {
				t.Errorf("got\n%s\nwant\n%s", got.Bytes(), want)
			}
			if errs := check(text); len(errs) > 0 {
				t.Errorf("converted jobspec: got %v, want no errors", errs)
			}
		})
	}
}

// check returns the errors of a jobspec, except for features of later versions.
func check(text []byte) (list []error) {
	_, _, err := jobspec.Eval(jobspec.Source{Name: "job.hcl", Data: text}, jobspec.Options{Drivers: schema.BuiltIn()})
	ds, _ := err.(jobspec.Diagnostics) //nolint:errorlint // Eval's error is of this type
	for _, d := range ds {
		if d.Problem.Class != sheaf.Unsupported {
			list = append(list, d)
		}
	}
	return list
}

const task = "Tasks: [{Name: main, Engine: {Type: docker, Params: {Image: a}}"

func TestRejected(t *testing.T) {
	for name, tt := range map[string]struct{ src, want string }{
		"empty":               {"", "empty"},
		"no YAML":             {"Name: [", "did not find"},
		"a template":          {"Name: {{.name}}-1\nCount: 1\n", "fills in"},
		"a template's number": {"Name: a\nCount: {{.count}}\n" + task + "}]", "fills in"},
		"a template's word": {"Name: a\nTasks: [{Name: main, Engine: {Type: docker, Params: {Image: a, Parameters: [{{.query}}]}}}]",
			"fills in"},
		"two documents":     {"Name: a\n---\nName: b\n", "more than one document"},
		"an alias":          {"a: &x [1]\nb: *x\n", "line 2: an alias"},
		"nested too deeply": {"a: " + strings.Repeat("[", 70) + strings.Repeat("]", 70), "nesting beyond 64"},
		"a key twice":       {"Name: a\nname: b\n", `line 2: the key "name" occurs twice`},
		"a list":            {"- a\n", "a job is a mapping"},
		"the old format":    {"APIVersion: V1beta2\nSpec: {}\n", "old format"},
		"no task":           {"Name: a\n", "there are 0 tasks"},
		"two tasks":         {"Name: a\nTasks: [{Name: b}, {Name: c}]\n", "there are 2 tasks"},
		"a service":         {"Name: a\nType: service\n" + task + "}]", "runs without end"},
		"another engine":    {"Tasks: [{Name: a, Engine: {Type: python}}]", `the engine is "python"`},
		"no image":          {"Tasks: [{Name: a, Engine: {Type: docker}}]", "has no Image"},
		"no module":         {"Tasks: [{Name: a, Engine: {Type: wasm}}]", "has no Source"},
		"a count of words":  {"Count: many\n" + task + "}]", "not a whole number"},
		"no target":         {task + ", InputSources: [{Source: {Type: ipfs, Params: {CID: a}}}]}]", "has no Target"},
		"another source":    {task + ", InputSources: [{Target: /a, Source: {Type: git}}]}]", `the source is "git"`},
		"a relative source": {task + ", InputSources: [{Target: /a, Source: {Type: local, Params: {SourcePath: b}}}]}]",
			"not an absolute path"},
		"no bucket":       {task + ", InputSources: [{Target: /a, Source: {Type: s3, Params: {Key: b}}}]}]", "has no Bucket"},
		"a strange size":  {task + ", Resources: {Memory: lots}}]", "is not a size"},
		"strange cores":   {task + ", Resources: {CPU: -1}}]", "not a number of cores"},
		"another network": {task + ", Network: {Type: Token Ring}}]", `the network is "Token Ring"`},
		"a negative time": {task + ", Timeouts: {TotalTimeout: -1}}]", "is not a valid time"},
		"a huge time":     {task + ", Timeouts: {TotalTimeout: 9223372036854775807}}]", "is not a valid time"},
		"too long":        {strings.Repeat("#", bacalhau.MaxSize+1), "too long"},
	} {
		t.Run(name, func(t *testing.T) {
			_, _, err := bacalhau.Convert([]byte(tt.src), "fallback")
			if err == nil || !strings.Contains(err.Error()+hint(err), tt.want) {
				t.Errorf("got %v, want %q", err, tt.want)
			}
			if c := sheaf.ClassOf(err); c != sheaf.Invalid && c != sheaf.Unsupported && c != sheaf.TooLarge {
				t.Errorf("got class %v, want invalid, not_supported or too_large", c)
			}
		})
	}
}

func hint(err error) string {
	if e, ok := err.(*sheaf.Error); ok { //nolint:errorlint // Convert's errors are of this type
		return e.Hint
	}
	return ""
}

// TestSizes: a number without a unit is in bytes, as in Bacalhau's job files.
func TestSizes(t *testing.T) {
	for text, want := range map[string]sheaf.Size{`"1073741824"`: 1 << 30, "1Gi": 1 << 30, "512MB": 512_000_000, "1g": 1_000_000_000} {
		job, _, err := bacalhau.Convert([]byte(task+", Resources: {Memory: "+text+"}}]"), "fallback")
		if err != nil || job.Task.Resources.Memory != want {
			t.Errorf("%s: got %v, want %v; %v", text, job, want, err)
		}
	}
}

// TestGroupsAfterWildcard: partitions depend on the part of a name after the wildcard's prefix, which all names
// share.
func TestGroupsAfterWildcard(t *testing.T) {
	const file = `Tasks: [{Name: main, Engine: {Type: docker, Params: {Image: a}}, InputSources: [{Target: /in, Source: {Type: ` +
		`s3, Params: {Bucket: b, Key: "app/log-*", Partition: {%s}}}}]}]`
	for _, c := range []struct{ partition, path, group string }{
		{"Type: substring, StartIndex: 0, EndIndex: 2", "/log-de-1.csv", "de"},
		{"Type: substring, StartIndex: 0, EndIndex: 2", "/log-/fr/1.csv", "fr"},
		{"Type: regex, Pattern: '[a-z]+'", "/log-de-1.csv", "de"},
		{"Type: regex, Pattern: '^[a-z]+'", "/log-de-1.csv", "de"},
		{"Type: regex, Pattern: '-([0-9]+)'", "/log-de-17.csv", "17"},
		{"Type: date, DateFormat: '2006-01-02'", "/log-2024-05-01.csv", "2024-05-01"},
	} {
		job, _, err := bacalhau.Convert(fmt.Appendf(nil, file, c.partition), "fallback")
		if err != nil {
			t.Fatalf("%s: %v", c.partition, err)
		}
		if m := regexp.MustCompile(job.Split.GroupBy).FindStringSubmatch(c.path); len(m) != 2 || m[1] != c.group {
			t.Errorf("%s: got %s groups %s by %q, want %q", c.partition, job.Split.GroupBy, c.path, m, c.group)
		}
	}
}

// No text in a file can end a comment and become part of the jobspec.
func TestNotesAreOneLine(t *testing.T) {
	_, notes, err := bacalhau.Convert([]byte("\"Odd\\njob \\\"x\\\" {\": 1\n"+task+"}]"), "fallback")
	if err != nil || len(notes) != 4 {
		t.Fatalf("got %v, %v, want 4 notes", notes, err)
	}
	for _, n := range notes {
		if strings.ContainsAny(n.String(), "\n\r") {
			t.Errorf("got %q, want one line", n)
		}
	}
}

func FuzzConvert(f *testing.F) {
	files, err := filepath.Glob("testdata/*.[yj]*")
	if err != nil {
		f.Fatal(err)
	}
	for _, file := range files {
		src, err := os.ReadFile(file)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(src)
	}
	f.Fuzz(func(t *testing.T, src []byte) {
		job, _, err := bacalhau.Convert(src, "fallback")
		if err == nil && len(jobspec.Write(job)) == 0 {
			t.Error("got an empty jobspec, want a job")
		}
	})
}

// TestDifferencesAreNamed: templates stayed text without a note, and the image became read-only.
func TestDifferencesAreNamed(t *testing.T) {
	job, notes, err := bacalhau.Convert([]byte(`Name: report
Tasks:
- Engine: {Type: docker, Params: {Image: python, Parameters: [report.py, "--day={{ .day }}"]}}
  Env: {USER: "{{.user}}"}
`), "")
	if err != nil {
		t.Fatal(err)
	}
	text := fmt.Sprint(notes)
	for _, want := range []string{"line 3, Tasks[0].Engine.Params.Parameters[1]: the template {{ .day }}", "{{.user}}", "no Memory"} {
		if !strings.Contains(text, want) {
			t.Errorf("got the notes %s, want %q", text, want)
		}
	}
	if !job.Task.HasWritableRoot() {
		t.Error("got a read-only root, want a writable one")
	}
}
