package jobs

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// userCluster has tokens, as `cluster init` sets it up, and one client that runs as a user. Its jobs read the tree "audio".
type userCluster struct{ *harness.Cluster }

func startUserCluster(t *testing.T, u harness.User) userCluster {
	c := harness.StartCluster(t, harness.ClusterConfig{Servers: 1, TLS: true, ACL: true, ClientSettings: `drivers = ["exec"]`})
	for _, name := range []string{"jingle.wav", "talks/2025/intro.wav"} {
		harness.WriteFile(t, filepath.Join(c.Shared, "audio", name), name)
	}
	u.NewClient(c, "client").Start()
	harness.WaitFor(t, "the client has registered", func() bool { return len(c.Nodes()) == 1 })
	return userCluster{c}
}

// job writes the jobspec of a script that runs for each file of the tree, and writes to "out".
func (c userCluster) job(t *testing.T, script, settings string) string {
	const spec = `job "j" {
  input "audio" { source = "%s/audio" }
  split { glob = "**/*.wav" }
  retry { attempts = 1 }
  shell = %q
  output "out" {}
  %s
}`
	return jobspec(t, fmt.Sprintf(spec, c.Shared, script, settings))
}

// outputNames returns the files in the outputs of a result.
func outputNames(t *testing.T, dir string) (names []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(filepath.Join(dir, "outputs")), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			names = append(names, name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}

// TestScriptsAreReused: without root, these programs looked at the directories above their own, and the comparison hid one of those. So
// it seemed to be gone, and nothing was reused.
func TestScriptsAreReused(t *testing.T) {
	t.Parallel()
	harness.EachUser(t, func(t *testing.T, u harness.User) {
		c := startUserCluster(t, u)
		script, library := filepath.Join(c.Shared, "script.sh"), filepath.Join(c.Shared, "library.sh")
		harness.WriteFile(t, script, `realpath . "$1"; git rev-parse 2> /dev/null; . `+library)
		harness.WriteFile(t, library, "echo 1")
		file := c.job(t, "bash "+script+" ${item.path}", "reuse = true")
		check := func(run string, wantRun, wantReused int) {
			t.Helper()
			c.Leader().MustRun("job", "run", "-id", run, file)
			if got := c.WaitSuccess(run).Partitions; got.Succeeded != wantRun || got.Reused != wantReused {
				t.Fatalf("%s: got %d run and %d reused, want %d and %d\n%s", run, got.Succeeded, got.Reused, wantRun, wantReused,
					c.Leader().MustRun("job", "explain", run+"/0"))
			}
		}
		check("first", 2, 0)
		harness.WriteFile(t, filepath.Join(c.Shared, "audio", "outro.wav"), "new")
		check("new-input", 1, 2)
		harness.WriteFile(t, library, "echo 22")
		check("changed-library", 3, 0)
	})
}

// TestMirroredTrees: without root, a job succeeded with temporary directories in the names of its outputs.
func TestMirroredTrees(t *testing.T) {
	t.Parallel()
	const worker = `echo '{"ready":1}' > "$SHEAF_WORKER_OUT"
while read -r request; do
  (cd "$(jq -r .out <<< "$request")" && cp --parents "$(jq -r '.items[0]' <<< "$request")" .)
  jq -c '{id, exit_code: 0}' <<< "$request" > "$SHEAF_WORKER_OUT"
done < "$SHEAF_WORKER_IN"`
	mirrored := []string{"out/audio/jingle.wav", "out/audio/talks/2025/intro.wav"}
	harness.EachUser(t, func(t *testing.T, u harness.User) {
		c := startUserCluster(t, u)
		for name, tt := range map[string]struct {
			script, settings string
			want             []string
		}{
			"stem":      {"mkdir -p out/${item.dir}; cp ${item.path} out/${item.stem}.wav", "", mirrored},
			"realpath":  {`cp --parents "$(realpath audio)"/${item.rel_path} out/`, "", mirrored},
			"read-only": {"cp --parents ${item.path} out/; chmod -R a-w out/*", "", mirrored},
			"worker":    {worker, "task \"j\" {\nworker {}\n}", mirrored},
			"relative": {"mkdir -p out/${item.rel_dir}; cp audio/${item.rel_path} out/${item.rel_stem}.gz", "",
				[]string{"out/jingle.gz", "out/talks/2025/intro.gz"}},
			"reduce": {"echo > out/${item.name}", "reduce \"r\" {\nshell = \"cp --parents $SHEAF_INPUT_OUT/* all/\"\noutput \"all\" {}\n}",
				[]string{"all/out/intro.wav", "all/out/jingle.wav", "out/intro.wav", "out/jingle.wav"}},
		} {
			dir := filepath.Join(t.TempDir(), "result")
			c.Leader().MustRun("job", "run", "-o", dir, c.job(t, tt.script, tt.settings))
			if got := outputNames(t, dir); !slices.Equal(got, tt.want) {
				t.Errorf("%s: got %q, want %q", name, got, tt.want)
			}
		}
		if u.IsRoot {
			return
		}
		const taken = "mkdir -p out/${item.dir} out/audio/${item.rel_dir}; touch out/${item.path} out/audio/${item.rel_path}"
		if r := c.Leader().Run("job", "run", c.job(t, taken, "")); r.Code != 3 || !strings.Contains(r.Stderr, "${item.rel_stem}") {
			t.Errorf("a name that is taken: got exit code %d and %q, want 3 and a hint", r.Code, r.Stderr)
		}
	})
}
