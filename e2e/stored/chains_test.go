package stored

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

var (
	recordChain = flag.String("record-chain", "", "first write the archive and the snapshot of a chain, given as `VERSION=BINARY`")
	chainLevel  = flag.Int("chain-level", level.Newest, "the `level` at which -record-chain holds the release")
)

const chainsDir = "testdata/chains"

const chainJobs = `job "fetch" {
  periodic { cron = "0 3 1 1 *" }
  parameter "day" { default = "${schedule.previous_date}" }
  shell = "echo ${param.day} > log/day"
  output "log" {}
}

job "report" {
  parameter "day" { from = "log" }
  input "log" { source = "job://fetch/log" }
  shell = "cat log/*"
}`

// chainDays are the days that fetch has finished. The last one waits for report, which is paused.
var chainDays = []string{"2026-12-01", "2026-12-02", "2026-12-03"}

// writeChain records the data directory of a release that was killed, and then a snapshot. So the directory has only a log to replay.
func writeChain(t *testing.T, version, binary string) {
	a := newAgent(t, harness.TempDir(t), fmt.Sprint("max_level = ", *chainLevel))
	a.Binary = binary
	a.Start()
	cli := harness.Command{Binary: binary, Env: a.Env()}
	startChain(t, a, cli)
	if got, err := harness.Call[api.Levels](a.API.Levels); err != nil || got.Level != *chainLevel {
		t.Fatalf("got level %d and %v, want level %d", got.Level, err, *chainLevel)
	}
	a.Kill()
	name := filepath.Join(chainsDir, fmt.Sprint(version, "-level", *chainLevel))
	pack(t, name+".tar.gz", a.DataDir)
	a.Start()
	cli.MustRun(t, "operator", "snapshot", "save", name+".snap")
	a.Stop() // a copy of its directory does not start while it runs
}

// startChain submits chainJobs with a command line, and brings them to the state of chainDays.
func startChain(t *testing.T, a *harness.Agent, cli harness.Command) {
	t.Helper()
	cli.MustRun(t, "job", "run", writeJob(t, chainJobs))
	for i, day := range chainDays {
		lastJob := "report"
		if i == len(chainDays)-1 {
			cli.MustRun(t, "standing", "pause", "report")
			lastJob = "fetch"
		}
		cli.MustRun(t, "standing", "start", "fetch", "-param", "day="+day)
		waitForDay(t, a, lastJob, day)
	}
	cli.MustRun(t, "standing", "pause", "fetch") // or a test in a later year would catch up on its schedule
}

func TestStoredChainsContinue(t *testing.T) {
	if version, binary, ok := strings.Cut(*recordChain, "="); ok {
		writeChain(t, version, binary)
	}
	eachArchive(t, chainsDir, func(t *testing.T, archive string) {
		a := openArchive(t, archive)
		checkChain(t, a, 2)
		finishChain(t, a)
		a.Stop()
		a.Start()
		checkChain(t, a, 3)
	})
}

// TestRestoredChainsContinue guards against a restore that skips the conversion to slices. Finished days were then not done, and a waiting
// day never ran.
func TestRestoredChainsContinue(t *testing.T) {
	eachArchive(t, chainsDir, func(t *testing.T, archive string) {
		snapshot := strings.TrimSuffix(archive, ".tar.gz") + ".snap"
		t.Run("own cluster", func(t *testing.T) {
			a := restoreInOwnCluster(t, archive, snapshot)
			checkChain(t, a, 2)
			finishChain(t, a)
		})
		t.Run("new cluster", func(t *testing.T) { checkChain(t, restoreInNewCluster(t, snapshot), 2) })
	})
}

// finishChain resumes report, and checks that the waiting day runs once, and that each day has its result.
func finishChain(t *testing.T, a *harness.Agent) {
	t.Helper()
	a.MustRun("standing", "resume", "report")
	waitForDay(t, a, "report", chainDays[2])
	checkChain(t, a, 3)
	for job, file := range map[string]string{"fetch": "outputs/log/day", "report": "stdout"} {
		for _, s := range listDays(t, a, job) {
			out := filepath.Join(t.TempDir(), "result")
			a.MustRun("job", "results", "-o", out, string(s.Run))
			if got, want := harness.ReadFile(t, out, file), s.Params["day"]+"\n"; got != want {
				t.Errorf("%s: %s: got %q, want %q", s.Run, file, got, want)
			}
		}
	}
}

// checkChain checks that fetch has finished all days and report the first ones, each with one run, and that the other days wait.
func checkChain(t *testing.T, a *harness.Agent, reportedDays int) {
	t.Helper()
	runs := listRuns(t, a)
	for job, finished := range map[string]int{"fetch": len(chainDays), "report": reportedDays} {
		var gotDays, wantDays, gotRuns, wantRuns []string
		for i, day := range chainDays {
			if i < finished {
				wantDays, wantRuns = append(wantDays, day+" done"), append(wantRuns, day+" succeeded")
			} else {
				wantDays = append(wantDays, day+" waiting")
			}
		}
		for _, s := range listDays(t, a, job) {
			gotDays = append(gotDays, fmt.Sprint(s.Params["day"], " ", s.State))
		}
		for _, r := range runs {
			if r.Name == job {
				day, _ := r.Params.Get("day")
				gotRuns = append(gotRuns, fmt.Sprint(day, " ", r.Status))
			}
		}
		slices.Sort(gotRuns)
		if !slices.Equal(gotDays, wantDays) || !slices.Equal(gotRuns, wantRuns) {
			t.Fatalf("%s: got the days %q and the runs %q, want %q and %q", job, gotDays, gotRuns, wantDays, wantRuns)
		}
	}
}

func listDays(t *testing.T, a *harness.Agent, job string) (days []sheaf.Slice) {
	t.Helper()
	harness.WaitFor(t, "the agent describes "+job, func() bool {
		x, err := harness.Probe(func(ctx context.Context) (sheaf.Standing, error) {
			return a.API.StandingWithSlices(ctx, sheaf.DefaultNamespace, job)
		})
		days = x.Slices
		return err == nil
	})
	return days
}

func waitForDay(t *testing.T, a *harness.Agent, job, day string) {
	t.Helper()
	harness.WaitFor(t, job+" has finished "+day, func() bool {
		isDone := func(s sheaf.Slice) bool { return s.Params["day"] == day && s.State == sheaf.SliceDone }
		return slices.ContainsFunc(listDays(t, a, job), isDone)
	})
}
