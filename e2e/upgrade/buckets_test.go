package upgrade

import (
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
	"github.com/sheaf-run/agent/internal/level"
)

// bucketTest is a project with the bucket "lake", which has the objects in/a, in/b and in/c.
type bucketTest struct {
	*project
	service *s3test.Service
}

func newBucketTest(t *testing.T, from *release) *bucketTest {
	t.Helper()
	b := &bucketTest{project: newSuffixProject(t, from), service: s3test.Start(t, "lake")}
	b.extraEnv = s3test.Env(b.service.URL.String())
	for _, name := range []string{"a", "b", "c"} {
		b.service.Put(t, "lake/in/"+name, name+"\n")
	}
	return b
}

func (b *bucketTest) checkObjects(prefix string, want map[string]string) {
	b.t.Helper()
	if got := b.service.Objects(b.t, prefix); !maps.Equal(got, want) {
		b.t.Fatalf("got objects %q in %s, want %q", got, prefix, want)
	}
}

const bucketPipeline = `job "copy" {
  input "in" { source = "s3://lake/in/" }
  split { glob = "*" }
  shell = "echo ${item.name} >> $CONTROL/calls; cp ${item.path} each/"
  output "each" {}
}
`

var bucketScenarios = map[string]func(*bucketTest){
	"bucket to bucket": func(b *bucketTest) {
		const command = resumeCommand + `'s3://lake/in/*' -o s3://lake/out` + suffixTask
		b.checkSteps(command, step{line: "run", calls: "a b c"})
		b.upgrade()
		b.checkSteps(command, step{line: "run -prune"})
		b.checkObjects("lake/out/", map[string]string{"a": "a1\n", "b": "b1\n", "c": "c1\n"})
		b.service.Put(b.t, "lake/in/b", "x\n")
		b.service.Delete(b.t, "lake/in/c")
		b.service.Put(b.t, "lake/out/notes", "mine")
		b.checkSteps(command, step{line: "run -prune", calls: "b"})
		b.checkObjects("lake/out/", map[string]string{"a": "a1\n", "b": "x1\n", "notes": "mine"})
		b.checkSteps(command, step{line: "echo 2 >suffix; run", calls: "a b"})
	},
	"bucket to directory, failed and changed": func(b *bucketTest) {
		const command = resumeCommand + `'s3://lake/in/*' -o out` + suffixTask
		b.checkSteps(command, step{line: "touch $CONTROL/fail-c; exits 3 run", calls: "a b c"})
		b.upgrade()
		b.service.Put(b.t, "lake/in/b", "x\n")
		b.checkSteps(command, step{line: "rm $CONTROL/fail-c; run; cat out/*", calls: "b c", stdout: "a1 x1 c1"}, step{line: "run"})
	},
	"directory to bucket, changed outputs": func(b *bucketTest) {
		const command = resumeCommand + `'in/*' -o s3://lake/out` + suffixTask
		b.checkSteps(command, firstRun)
		b.upgrade()
		b.service.Put(b.t, "lake/out/b", "b9\n")
		b.checkSteps(command, step{line: "run", calls: "b"})
		b.service.Delete(b.t, "lake/out/a")
		b.checkSteps(command, step{line: "run", calls: "a"})
		want := map[string]string{"a": "a1\n", "b": "b1\n"}
		for name := range b.service.Objects(b.t, "lake/out/") {
			if strings.HasPrefix(name, ".sheaf-kept-files/") {
				want[name] = "b9\n"
			}
		}
		if b.checkObjects("lake/out/", want); len(want) != 3 {
			b.t.Errorf("got %q, want one copy of the changed output", want)
		}
	},
	"pipeline": func(b *bucketTest) {
		const command = "agent run copy.hcl -o s3://lake/out"
		harness.WriteFile(b.t, filepath.Join(b.dir, "copy.hcl"), bucketPipeline)
		b.checkSteps(command, step{line: "run", calls: "a b c"})
		b.upgrade()
		b.service.Put(b.t, "lake/in/b", "x\n")
		b.service.Delete(b.t, "lake/in/c")
		b.service.Put(b.t, "lake/out/copy/each/notes", "mine")
		b.checkSteps(command, step{line: "run", calls: "b"})
		b.checkObjects("lake/out/copy/each/", map[string]string{"a": "a\n", "b": "x\n", "notes": "mine"})
	},
}

// TestBucketsStayResumable: this version compares objects with the versions that a release has recorded, and can tell the objects that
// the release wrote from the user's.
func TestBucketsStayResumable(t *testing.T) {
	eachReleaseSince(t, level.Listings, func(t *testing.T, from *release) {
		for name, scenario := range bucketScenarios {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				scenario(newBucketTest(t, from))
			})
		}
	})
}
