package power

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// jobKind is a kind of job whose result is known in advance from the name of its run.
type jobKind struct {
	name       string
	partitions int
	job        sheaf.Job
	publishes  bool
	files      func(run string) map[string]string // content of the output's files by path
	stdout     func(run string, partition int) string
}

// longLog is more than fits into a record of the client's store.
const longLog = 3000

// jobKinds returns jobs that reach the disk in different ways.
func (a *agent) jobKinds() []jobKind {
	a.T.Helper()
	for i := range 5 {
		if err := os.WriteFile(filepath.Join(a.inputs, fmt.Sprint(i)), []byte(fmt.Sprintf("input %d\n", i)), 0o644); err != nil {
			a.T.Fatal(err)
		}
	}
	none := func(string, int) string { return "" }
	list := []jobKind{
		{ // few files, which are synced one by one
			name: "few", partitions: 3,
			files: func(run string) map[string]string {
				files := map[string]string{}
				for i := range 3 {
					files[fmt.Sprint(i)] = fmt.Sprintf("%s %d\n", run, i)
				}
				return files
			},
			stdout: func(run string, i int) string { return fmt.Sprintf("%s %d\n", run, i) },
		},
		{ // many files in directories, which are synced as a file system, and a log in a file of its own
			name: "many", partitions: 1,
			files: func(run string) map[string]string {
				files := map[string]string{}
				for i := range 200 {
					files[fmt.Sprintf("%d/%d", i%10, i)] = fmt.Sprintf("%s %d\n", run, i)
				}
				return files
			},
			stdout: func(run string, _ int) string { return strings.Repeat(run+"\n", longLog) },
		},
		{ // shards, and a published result
			name: "published", partitions: 5, publishes: true,
			files: func(run string) map[string]string {
				files := map[string]string{}
				for i := range 5 {
					files[fmt.Sprint(i)] = fmt.Sprintf("%s\ninput %d\n", run, i)
				}
				return files
			},
			stdout: none,
		},
	}
	for i, script := range []string{
		`echo $RUN $SHEAF_PARTITION_INDEX | tee $SHEAF_OUTPUT_OUT/$SHEAF_PARTITION_INDEX`,
		fmt.Sprintf(
			`cd $SHEAF_OUTPUT_OUT; mkdir 0 1 2 3 4 5 6 7 8 9; i=0; while [ $i -lt 200 ]; do echo $RUN $i >$((i%%10))/$i; `+
				`i=$((i+1)); done; yes $RUN | head -n %d`,
			longLog),
		`for f in $SHEAF_INPUT_IN/*; do { echo $RUN; cat $f; } >$SHEAF_OUTPUT_OUT/${f##*/}; done`,
	} {
		list[i].job = a.parse(fmt.Sprintf(`
job %q {
  %s
  task "sh" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", %q]
    }
    env = {
      RUN = "run"
    }
  }
  output "out" {
    path = "/out"
  }
}`, list[i].name, a.partitionBlocks(list[i]), strings.ReplaceAll(script, "${", "$${")))
	}
	return list
}

// partitionBlocks returns the part of a jobspec that defines its partitions.
func (a *agent) partitionBlocks(k jobKind) string {
	if !k.publishes {
		return fmt.Sprintf("count = %d", k.partitions)
	}
	return fmt.Sprintf(
		"input \"in\" {\n source = \"file://%s\"\n mount = \"/in\"\n }\n split {\n glob = \"/*\"\n }\n publish {\n"+
			" to = \"file://%s\"\n }\n",
		a.inputs, a.publishDir())
}

func (a *agent) parse(hcl string) sheaf.Job {
	a.T.Helper()
	job, err := harness.Call(func(ctx context.Context) (sheaf.Job, error) { return a.API.Parse(ctx, api.ParseRequest{HCL: hcl}) })
	if err != nil {
		a.T.Fatal(err)
	}
	return job
}

// forRun returns the job for a run, which writes the run's name.
func (k jobKind) forRun(run string) sheaf.Job {
	job := k.job
	job.Task.Env = map[string]string{"RUN": run}
	return job
}

func digest(content string) string {
	sum := sha256.Sum256([]byte(content))
	return hex.EncodeToString(sum[:])
}
