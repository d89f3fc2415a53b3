package regions

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// samplesOverRegions: samples pass from a stage in another region to one at home and back, and are reused by their bytes.
func samplesOverRegions(f *federation, t *testing.T) {
	dir := t.TempDir()
	const abroad = "multiregion {\n region \"eu\" {}\n}\n"
	stage := func(name, from, regions string) string {
		return fmt.Sprintf(`job %q {
  reuse = true
  input "i" { source = "job://%s/o" }
  split { from = "i" }
  shell = "echo $(cat i/*) $(echo ${node.name} | cut -c 1-2) > o/${row.sample}"
  output "o" {}
  %s
}
`, name, from, regions)
	}
	harness.WriteFile(t, filepath.Join(dir, "p.hcl"), `job "samples-1" {
  reuse = true
  input "reads" {
    source = "reads"
    files  = ["${row.sample}"]
  }
  split { rows = "samples.csv" }
  shell = "head -n 1 reads/* > o/${row.sample}"
  output "o" {}
`+abroad+"}\n"+stage("samples-2", "samples-1", abroad)+stage("samples-3", "samples-2", "")+stage("samples-4", "samples-3", abroad))
	harness.WriteFile(t, filepath.Join(dir, "samples.csv"), "sample\na\nb\nc\n")
	for _, files := range []map[string]string{{"a": "1\n", "b": "2\n", "c": "3\n"}, {"b": "2\nunused\n", "c": "4\n"}} {
		for name, text := range files {
			harness.WriteFile(t, filepath.Join(dir, "reads", name), text)
		}
		if _, err := f.command(f.us.Clients[0], "job", "run", "-upload", "-o", dir+"/out", dir+"/p.hcl"); err != nil {
			t.Fatal(err)
		}
		if got, want := harness.ReadFile(t, dir, "out/samples-4/o/c"), files["c"][:1]+" eu us eu\n"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	for job, want := range map[string]string{"samples-1": "1", "samples-2": "2", "samples-3": "2", "samples-4": "2"} {
		got, err := f.command(f.us.Clients[0], "job", "status", "-t", "{{.partitions.reused}}", job)
		if strings.TrimSpace(got) != want {
			t.Errorf("%s: got %q reused partitions (%v), want %s", job, got, err, want)
		}
	}
}

// groupsOverRegions: stages in another region gather lanes from home, pair samples, and scatter over the files of an output.
func groupsOverRegions(f *federation, t *testing.T) {
	dir := t.TempDir()
	const abroad = "multiregion {\n region \"eu\" {}\n}\n"
	stage := func(name, from, split, script, more string) string {
		return fmt.Sprintf("job %q {\n input \"i\" { source = \"job://%s/o\" }\n split {\n%s\n}\n shell = %q\n%s\n"+
			"output \"o\" { on_conflict = \"rename\" }\n}\n", name, from, split, script, more)
	}
	harness.WriteFile(t, filepath.Join(dir, "p.hcl"), `job "groups-1" {
  split { rows = "samples.csv" }
  shell = "echo ${row.lane} > o/x"
  output "o" { intermediate = true }
}
`+stage("groups-2", "groups-1", "from = \"i\"\ngroup_by = \"sample\"", "cp i/* o/", abroad)+
		stage("groups-3", "groups-2", "from = \"i\"\nglob = \"*\"", "echo $(cat i/*) $(echo ${node.name} | cut -c 1-2) > o/x", abroad)+
		stage("groups-4", "groups-3", "from = [\"i\", \"c\"]\ngroup_by = \"sample\"", "echo $(cat i/* c/*) > o/${row.sample}",
			abroad+"input \"c\" {\n source = \"job://groups-2/o\"\n where = { sample = \"${row.control}\" }\n}"))
	harness.WriteFile(t, filepath.Join(dir, "samples.csv"), "sample,control,lane\na,b,1\nb,a,2\na,b,3\n")
	if _, err := f.command(f.us.Clients[0], "job", "run", "-o", dir+"/out", dir+"/p.hcl"); err != nil {
		t.Fatal(err)
	}
	for sample, want := range map[string]string{"a": "1 eu 3 eu 2\n", "b": "2 eu 1 3\n"} {
		if got := harness.ReadFile(t, dir, "out/groups-4/o/"+sample); got != want {
			t.Errorf("%s: got %q, want %q", sample, got, want)
		}
	}
}
