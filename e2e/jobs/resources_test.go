package jobs

import (
	"bytes"
	"fmt"
	"image"
	"image/jpeg"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// checkFirstAttempts waits for the success of a run, in which no attempt may have failed or been lost.
func checkFirstAttempts(t *testing.T, c *harness.Cluster, run string) {
	t.Helper()
	c.WaitSuccess(run)
	for _, p := range c.Partitions(run) {
		if p.Failures+p.Losses > 0 {
			t.Errorf("%s/%d: got %d failures and %d losses, want none", run, p.Index, p.Failures, p.Losses)
		}
	}
}

func shellJob(script, settings string) string {
	return fmt.Sprintf("job \"j\" {\nshell = %q\n%s\n}", script, settings)
}

// TestOrdinaryProgramsFit: each was killed at a default limit.
func TestOrdinaryProgramsFit(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, "")
	var photo bytes.Buffer
	if err := jpeg.Encode(&photo, image.NewYCbCr(image.Rect(0, 0, 6000, 4000), image.YCbCrSubsampleRatio420), nil); err != nil {
		t.Fatal(err)
	}
	for i := range 3 {
		harness.WriteFile(t, filepath.Join(c.Shared, "photos", fmt.Sprint("image", i, ".jpg")), photo.String())
	}
	table := filepath.Join(c.Shared, "table.csv")
	harness.WriteFile(t, table, "a,b,c,d,e\n"+strings.Repeat("12,3.5,fish,7,Copenhagen\n", 1_000_000))
	const pandas = `/usr/bin/python3 -c 'import pandas; print(pandas.read_csv("%s").groupby("e").sum().a)'`
	const threads = "import threading; b = threading.Barrier(301); [threading.Thread(target=b.wait).start() for _ in range(300)]; b.wait()"
	jobs := map[string]string{
		"photos": fmt.Sprintf(`job "thumbnails" {
  input "photos" {
    source = %q
    mount  = "/in"
  }
  split {
    glob       = "image*.jpg"
    batch_size = 2
  }
  task "resize" {
    driver = "containerd"
    config {
      image      = "docker-archive:%s"
      entrypoint = ["mogrify"]
      args       = ["-resize", "100x100", "-path", "/out", "/in/*.jpg"]
    }
  }
  output "thumbs" { path = "/out" }
}`, "file://"+filepath.Join(c.Shared, "photos"), copyImage(t, c, containerdtest.ImageMagick(t))),
		"pandas":  shellJob(fmt.Sprintf(pandas, table), ""),
		"java":    shellJob("java -Xms500m -Xmx500m -XX:+AlwaysPreTouch -version", ""),
		"threads": shellJob("/usr/bin/python3 -c '"+threads+"'", ""),
		"output":  shellJob("head -c 1G /dev/zero > out/large", `output "out" {}`),
	}
	for run, hcl := range jobs {
		c.Submit(run, hcl)
	}
	for run := range jobs {
		checkFirstAttempts(t, c, run)
	}
}

// copyImage returns the path of an image's archive that the clients may read.
func copyImage(t *testing.T, c *harness.Cluster, img containerdtest.Image) string {
	path := filepath.Join(c.Shared, "image.tar")
	harness.WriteFile(t, path, harness.ReadFile(t, containerdtest.DockerArchive(t, img)))
	return path
}

// holdMemory returns a script that is small and idle at first, then takes some MiB, and keeps them for a second.
func holdMemory(mebibytes int) string {
	return fmt.Sprintf(`sleep 0.5; /usr/bin/python3 -c 'import time; b = b"x" * (%d << 20); time.sleep(1)'`, mebibytes)
}

func waitFailure(t *testing.T, c *harness.Cluster, run, want string) {
	t.Helper()
	s := c.WaitRun(run, "has ended", harness.Finished)
	if s.Status != sheaf.RunFailed || len(s.Failures) == 0 || !strings.Contains(s.Failures[0].Message, want) {
		t.Errorf("%s: got %s with %+v, want a failure with %q", run, s.Status, s.Failures, want)
	}
}

func TestDefaultsRemainLimits(t *testing.T) {
	t.Parallel()
	const once, overLimit = "retry { attempts = 1 }\n", "over its memory limit of 128MiB"
	c := startCluster(t, 1, "")
	c.Leader().MustRun("namespace", "apply", "team")
	c.Leader().MustRun("quota", "apply", "team", "-limit", "memory=4GiB")
	r := c.Leader().Run("job", "run", "-namespace", "team", jobspec(t, shellJob(holdMemory(200), once)))
	if r.Code != 3 || !strings.Contains(r.Stderr, overLimit) {
		t.Errorf("with a quota: got exit code %d and\n%s\nwant 3 and %q", r.Code, r.Stderr, overLimit)
	}
	c.Submit("stated", shellJob(holdMemory(200), once+"resources { memory = 128 }"))
	waitFailure(t, c, "stated", overLimit)

	c = startCluster(t, 1, "enforce_defaults = true")
	c.Submit("enforced", shellJob(holdMemory(200), once))
	waitFailure(t, c, "enforced", overLimit)
}

// TestLateNodeGetsWork: the first node started all tasks, so that one that joined got none.
func TestLateNodeGetsWork(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, "")
	var cores int
	for _, n := range c.Nodes() {
		cores = n.Cores()
	}
	gate := filepath.Join(c.Shared, "gate")
	for i := range 2 * cores {
		harness.WriteFile(t, filepath.Join(c.Shared, "in", fmt.Sprint(i)), "")
	}
	const spin = "touch %[1]s-$SHEAF_NODE_NAME-$SHEAF_PARTITION_INDEX; exec nice bash -c 'until [ -e %[1]s ]; do :; done'"
	c.Submit("r", shellJob(fmt.Sprintf(spin, gate),
		fmt.Sprintf("input \"in\" { source = \"file://%s/in\" }\nsplit { glob = \"*\" }", c.Shared)))
	started := func(node string) int {
		files, _ := filepath.Glob(gate + "-" + node + "-*")
		return len(files)
	}
	harness.WaitFor(t, "explain names the width", func() bool {
		return strings.Contains(c.Leader().MustRun("job", "explain", "r"), fmt.Sprintf("runs %d at a time on its cores", cores))
	})
	c.NewClient("late").Start()
	harness.WaitFor(t, "both nodes run a task for each core", func() bool {
		return started("late") == cores && started("client-1") == cores
	})
	harness.WriteFile(t, gate, "")
	c.WaitSuccess("r")
}

// TestPeersAllStart: with one task for each core, tasks that wait for each other would never end.
func TestPeersAllStart(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, "")
	c.Submit("r", shellJob(fmt.Sprintf("cd %s; touch p$SHEAF_PARTITION_INDEX; until [ $(ls p* | wc -l) = 12 ]; do sleep 1; done", c.Shared),
		"count = 12"))
	checkFirstAttempts(t, c, "r")
}
