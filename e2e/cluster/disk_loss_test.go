package cluster

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
	"github.com/sheaf-run/agent/sheaf"
)

// diskLoss says when a disk is destroyed.
type diskLoss struct{ afterSuccess, leaderToo, hasReduce bool }

// TestLostDisks: a client's disk is destroyed during or after a run, and the cluster repairs itself before the next one is. All readers of
// a result get the same bytes, and no task runs after its run has succeeded.
func TestLostDisks(t *testing.T) {
	parallel(t)
	loseDisks(t, seeded.Rand(1, 0), []diskLoss{{leaderToo: true, hasReduce: true}, {afterSuccess: true}})
}

func TestManyLostDisks(t *testing.T) {
	parallel(t)
	random := seeded.Rand(2, 0)
	var losses []diskLoss
	for _, i := range random.Perm(32) {
		losses = append(losses, diskLoss{afterSuccess: i&1 == 0, hasReduce: i&2 == 0, leaderToo: i&12 == 0})
	}
	loseDisks(t, random, losses)
}

func loseDisks(t *testing.T, random *rand.Rand, losses []diskLoss) {
	c := startCluster(t, harness.ClusterConfig{Servers: 3, Clients: 3,
		ServerSettings: "heartbeat {\nlease = \"5s\"\ngrace = \"1s\"\noutputs = \"1s\"\n}"})
	defer func() { // the machines of fresh clients are removed before the cluster stops
		for _, a := range c.Clients {
			a.Stop()
		}
		c.Clients = nil
	}()
	var results []*keptResult
	for i, loss := range losses {
		leader, r := c.Leader(), c.submitKept(fmt.Sprint("kept-", i), loss.hasReduce)
		victim, committed := c.Clients[random.IntN(len(c.Clients))], random.IntN(keptPartitions+1)
		if loss.afterSuccess {
			r.waitSuccess()
			nodes, holder := c.Nodes(), c.Partition(r.run, committed%keptPartitions).Node
			victim = c.Clients[slices.IndexFunc(c.Clients, func(a *harness.Agent) bool { return nodes[a.Name].ID == holder })]
		} else {
			c.WaitRun(r.run, "it is under way", func(s sheaf.RunSummary) bool { return s.Partitions.Succeeded >= committed })
		}
		time.Sleep(time.Duration(random.IntN(50)) * time.Millisecond)
		t.Logf("loss %d: %s, %+v", i, victim.Name, loss)
		if loss.leaderToo {
			leader.Crash()
		}
		victim.Crash()
		if err := os.RemoveAll(victim.DataDir); err != nil {
			t.Fatal(err)
		}
		if !loss.afterSuccess {
			r.waitSuccess()
		}
		r.checkReaders(r.run) // after a success, the victim still counts as ready
		r.checkJobs("early")

		c.Clients[slices.Index(c.Clients, victim)] = c.NewClient(fmt.Sprint("fresh-", i))
		c.Recover()
		c.waitRepaired(victim)
		results = append(results, r)
	}
	for _, r := range results {
		r.checkReaders(r.run)
		r.checkJobs("late")
	}
	c.compareStates()
}

// waitRepaired waits until all runs have two copies without a lost client, and removes that.
func (c *cluster) waitRepaired(lost *harness.Agent) {
	c.T.Helper()
	harness.WaitFor(c.T, lost.Name+" is down", func() bool { return c.Nodes()[lost.Name].Status == sheaf.NodeDown })
	c.WaitCopies()
	harness.Query(c.Cluster, "purge "+lost.Name, func(ctx context.Context, a *harness.Agent) (sheaf.Node, error) {
		return a.API.PurgeNode(ctx, lost.Name, false)
	})
}

const keptPartitions = 16

// keptJob gets its name, the number of partitions, a file that counts its tasks, the directory with their data, and further blocks.
const keptJob = `job %[1]q {
  count   = %[2]d
  reuse   = true
  backups = false
  parallelism { constant = 6 }
  shell = <<-E
    p=$SHEAF_PARTITION_INDEX; echo $p >> %[3]s; sleep 0.1
    { echo $p $SHEAF_ATTEMPT; cat %[4]s/$p; } > o/$(printf %%02d $p); echo out $p $SHEAF_ATTEMPT; echo err $p $SHEAF_ATTEMPT >&2
  E
  task "t" {
    trace = false
    resources { cpu = 100 }
  }
  output "o" {}
  %[5]s
}`

const keptReduce = `reduce "join" {
    shell = "cat o/* > joined/all"
    output "joined" {}
  }`

// keptResult is a run whose files and logs name the attempts that wrote them.
type keptResult struct {
	c                     *cluster
	run, spec, data, log  string
	output                string            // the one that the last step writes
	files                 map[string]string // by output and path
	joined                string            // the files of all partitions
	stdout, stderr        []string          // by partition
	startedUntilSucceeded string
}

func (c *cluster) submitKept(run string, hasReduce bool) *keptResult {
	r := &keptResult{c: c, run: run, data: harness.RandomFiles(c.T, keptPartitions, 40_000), log: filepath.Join(c.Dir, run+".starts"),
		output: "o", files: map[string]string{}}
	reduce := ""
	if hasReduce {
		reduce, r.output = keptReduce, "joined"
	}
	r.spec = fmt.Sprintf(keptJob, run, keptPartitions, r.log, r.data, reduce)
	c.Submit(run, r.spec)
	return r
}

// waitSuccess waits for the run, and notes what its committed attempts have written.
func (r *keptResult) waitSuccess() {
	t := r.c.T
	r.c.WaitSuccess(r.run)
	r.startedUntilSucceeded = harness.ReadFile(t, r.log)
	for i, p := range r.c.Partitions(r.run) {
		content := fmt.Sprintln(i, p.Attempt) + harness.ReadFile(t, r.data, fmt.Sprint(i))
		r.files[fmt.Sprintf("o/%02d", i)], r.joined = content, r.joined+content
		r.stdout, r.stderr = append(r.stdout, fmt.Sprintln("out", i, p.Attempt)), append(r.stderr, fmt.Sprintln("err", i, p.Attempt))
	}
	if r.output == "joined" {
		r.files["joined/all"] = r.joined
	}
}

// checkReaders reads a run with this result as the command line and the web page do.
func (r *keptResult) checkReaders(run string) {
	c, out := r.c, filepath.Join(harness.TempDir(r.c.T), "result")
	expect := func(what, got, want string) {
		if got != want {
			c.T.Errorf("%s of %s: got %d bytes, %.40q, want %d, %.40q", what, run, len(got), got, len(want), want)
		}
	}
	c.downloadResult(run, out)
	for path, want := range r.files {
		expect("downloaded file "+path, harness.ReadFile(c.T, out, "outputs", path), want)
		expect("merged file "+path, c.readBody("read "+path, func(ctx context.Context, client *api.Client) (io.ReadCloser, error) {
			return client.MergedFile(ctx, run, path)
		}), want)
	}
	files := harness.Query(c.Cluster, "list "+run, (&ledger{run: run}).files)
	folder := harness.Query(c.Cluster, "browse "+run, func(ctx context.Context, a *harness.Agent) (api.Folder, error) {
		f, _, err := a.API.Folder(ctx, run, "", api.Read{})
		return f, err
	})
	expect("number of files", fmt.Sprint(len(files), folder.Files), fmt.Sprint(len(r.files), len(r.files)))
	for _, f := range files {
		expect("file "+f.Path, c.readBody("read "+f.Path, func(ctx context.Context, client *api.Client) (io.ReadCloser, error) {
			return client.File(ctx, run, f.Parts[0], f.Output, f.Path, 1)
		}), r.files[f.Output+"/"+f.Path][1:])
	}
	expect("stdout", c.readBody("read stdout", func(ctx context.Context, client *api.Client) (io.ReadCloser, error) {
		return client.Stdout(ctx, run)
	}), strings.Join(r.stdout, ""))
	for i, want := range r.stderr {
		expect("stderr", c.readBody("read stderr", func(ctx context.Context, client *api.Client) (io.ReadCloser, error) {
			return client.Log(ctx, run, i, api.LogOptions{Stderr: true})
		}), want)
	}
}

func (c *cluster) readBody(desc string, open func(context.Context, *api.Client) (io.ReadCloser, error)) string {
	c.T.Helper()
	return harness.Query(c.Cluster, desc, func(ctx context.Context, a *harness.Agent) (string, error) {
		body, err := open(ctx, a.API)
		if err != nil {
			return "", err
		}
		defer body.Close()
		content, err := io.ReadAll(body)
		return string(content), err
	})
}

// checkJobs runs a job that reads the result, and the same job again, which must reuse all of it.
func (r *keptResult) checkJobs(suffix string) {
	c, reader, again := r.c, r.run+"-read-"+suffix, r.run+"-again-"+suffix
	c.Submit(reader, fmt.Sprintf("job \"reader\" {\ninput \"i\" { source = \"job://%s/%s\" }\nshell = \"cat i/* | sha256sum\"\n}",
		r.run, r.output))
	c.Submit(again, r.spec)
	c.WaitSuccess(reader)
	if got := c.readBody("read stdout", func(ctx context.Context, client *api.Client) (io.ReadCloser, error) {
		return client.Stdout(ctx, reader)
	}); got != digest(r.joined)+"  -\n" {
		c.T.Errorf("%s: got the digest %q, want %s", reader, got, digest(r.joined))
	}
	if p := c.WaitSuccess(again).Partitions; p.Reused != keptPartitions {
		c.T.Errorf("%s: got %+v, want all reused", again, p)
	}
	r.checkReaders(again)
	if got, want := harness.ReadFile(c.T, r.log), r.startedUntilSucceeded; got != want {
		c.T.Errorf("%s: got starts of the partitions %q after its success, want none", r.run, strings.TrimPrefix(got, want))
	}
}
