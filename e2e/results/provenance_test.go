package results

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// provenanceJob copies each file of a partition to its own directory, and concatenates all of them to one file.
func provenanceJob(inputDir string) string {
	return fmt.Sprintf(`
job "trace" {
  reuse = true
  input "in" {
    source = "file://%s"
    mount  = "/in"
  }
  split {
    glob       = "/*"
    batch_size = 2
  }
  task "copy" {
    driver = "exec"
    config {
      command = "/bin/sh"
      args    = ["-c", "cd $SHEAF_INPUT_IN; for f in *; do mkdir -p $SHEAF_OUTPUT_EACH/d/$f; `+
		`cp $f $SHEAF_OUTPUT_EACH/d/$f/copy; done; cat * > $SHEAF_OUTPUT_ALL/joined"]
    }
  }
  output "each" {
    path = "/each"
  }
  output "all" {
    path  = "/all"
    merge = "concat"
  }
}
`, inputDir)
}

// provenanceReply is the -json output for a file.
type provenanceReply struct {
	api.ProvenanceFile
	MadeOf []api.ProvenancePart `json:"made_of"`
}

func provenance(a *harness.Agent, run, path string, more ...string) provenanceReply {
	a.T.Helper()
	var got provenanceReply
	a.RunJSON(&got, append([]string{"job", "results", "-json", "-provenance", path, run}, more...)...)
	return got
}

// TestProvenance: for every file of a result, the reported partition, attempt, node and inputs are those that produced it, also if an
// earlier run did.
func TestProvenance(t *testing.T) {
	t.Parallel()
	a := harness.StartDev(t)
	inputDir := t.TempDir()
	names := []string{"a", "b", "c", "d", "e"}
	identity := map[string]string{}
	for i, name := range names {
		write(t, filepath.Join(inputDir, name), strings.Repeat(name, i+1))
		st, err := os.Stat(filepath.Join(inputDir, name))
		if err != nil {
			t.Fatal(err)
		}
		identity["/in/"+name] = fmt.Sprintf("stat:%d:%d", st.Size(), st.ModTime().UnixNano())
	}
	spec := jobspec(t, provenanceJob(inputDir))
	a.MustRun("job", "run", "-id", "first", spec)
	node := a.Partitions("first")[0].Node

	check := func(run string, got provenanceReply, made string, parts ...int) {
		t.Helper()
		if string(got.Run) != run || got.Job != "trace" || got.Task != "copy" || got.Driver != "exec" ||
			got.Config["command"] != "/bin/sh" || len(got.MadeOf) != len(parts) || got.Parts != len(parts) {
			t.Fatalf("%s: %+v", got.Path, got)
		}
		offset := int64(0)
		for i, p := range got.MadeOf {
			if p.Partition != parts[i] || p.Attempt != 1 || p.Node != node || p.NodeName == "" || p.Started == nil ||
				p.Offset != offset && got.Files == 0 {
				t.Errorf("%s, part %d: got %+v, want attempt 1 on the only node", got.Path, i, p)
			}
			offset += p.Size
			if made == "" != (p.MadeBy == nil) || p.MadeBy != nil && (string(p.MadeBy.Run) != made || p.MadeBy.Partition != p.Partition) {
				t.Errorf("%s, part %d: got producer %+v, want run %q", got.Path, i, p.MadeBy, made)
			}
			if want := names[2*parts[i] : min(2*parts[i]+2, len(names))]; len(p.Atoms) != len(want) || p.AtomsAll != len(want) {
				t.Errorf("%s, partition %d: got atoms %+v, want %v", got.Path, p.Partition, p.Atoms, want)
			}
			for j, x := range p.Atoms {
				if want := "/in/" + names[2*parts[i]+j]; x.Path != want || x.Identity != identity[want] || x.Input != "in" {
					t.Errorf("%s, partition %d: got atom %+v, want %s", got.Path, p.Partition, x, want)
				}
			}
		}
	}
	for i, name := range names {
		got := provenance(a, "first", "each/d/"+name+"/copy")
		check("first", got, "", i/2)
		if want := fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Repeat(name, i+1)))); got.SHA256 != want || got.Size != int64(i+1) {
			t.Errorf("%s: got digest %s, want %s", name, got.SHA256, want)
		}
	}
	check("first", provenance(a, "first", "all/joined"), "", 0, 1, 2)
	check("first", provenance(a, "first", "outputs/each/d"), "", 0, 1, 2)
	check("first", provenance(a, "first", "each/d/d"), "", 1)
	check("first", provenance(a, "first", "stdout"), "", 0, 1, 2)
	check("first", provenance(a, "first", "partitions/1/stderr"), "", 1)
	if got := provenance(a, "first", "each"); got.Files != 5 || got.Size != 15 || got.Partitions.String() != "0-2" {
		t.Errorf("whole output: got %+v, want 5 files of 15 bytes from partitions 0-2", got)
	}
	if got := provenance(a, "first", "all/joined", "-n", "2"); len(got.MadeOf) != 2 || got.Parts != 3 || got.Partitions.String() != "0-2" {
		t.Errorf("got %+v, want two of three parts", got)
	}

	// Reused outputs name the run that produced them; new ones do not.
	write(t, filepath.Join(inputDir, "e"), "changed")
	a.MustRun("job", "run", "-id", "second", spec)
	check("second", provenance(a, "second", "each/d/b/copy"), "first", 0)
	check("second", provenance(a, "second", "partitions/0/stdout"), "first", 0)
	if got := provenance(a, "second", "each/d/e/copy"); got.MadeOf[0].MadeBy != nil || got.MadeOf[0].Partition != 2 ||
		got.MadeOf[0].Atoms[0].Identity == identity["/in/e"] {
		t.Errorf("rerun partition: got %+v, want no producer and a new identity", got)
	}
	content := a.MustRun("job", "results", "-provenance", "each/d/b/copy", "second")
	for _, want := range []string{"partition 0, attempt 1", "run first", "read /in/a", identity["/in/b"], `merge = "union"`} {
		if !strings.Contains(content, want) {
			t.Errorf("want %q in\n%s", want, content)
		}
	}
	for path, want := range map[string]string{"each/nothing": "no file", "nope/x": "no output", "each/d/": "",
		"partitions/9/stdout": "no ended partition 9", "partitions/x": "no output", "stdout": ""} {
		if r := a.Run("job", "results", "-provenance", path, "second"); (r.Code == 0) != (want == "") || !strings.Contains(r.Stderr, want) {
			t.Errorf("%s: got exit code %d\n%s", path, r.Code, r.Stderr)
		}
	}
}
