package command

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/e2e/rig/port"
)

// startRegions runs an agent in each of the regions eu and us, and points the environment at us.
func startRegions(t *testing.T) (stopEU func()) {
	t.Helper()
	return startRegionsWith(t, nil)
}

// startRegionsWith is startRegions with a further file of configuration, by region.
func startRegionsWith(t *testing.T, config map[string]string) (stopEU func()) {
	t.Helper()
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	federationPort := 0
	start := func(t *testing.T, region, more string) string {
		var ports [4]any
		for i := range ports {
			p, err := port.Free()
			if err != nil {
				t.Fatal(err)
			}
			ports[i] = p
		}
		if federationPort == 0 {
			federationPort = ports[3].(int)
		}
		dir := t.TempDir()
		text := fmt.Sprintf(
			"name = \"%s1\"\ndata_dir = %q\nlog_level = \"error\"\nports {\n  http = %d\n  rpc = %d\n  gossip = %d\n  federation = %d\n}\n",
			append([]any{region, dir}, ports[:]...)...) +
			"server {\n  enabled = true\n}\nclient {\n  enabled = true\n  drivers = [\"exec\"]\n}\nfederation {\n  name = \"" + region +
			"\"\n" + more + "}\n"
		extra := writeFile(t, filepath.Join(dir, "extra.hcl"), config[region])
		return startAgent(t, "start", "-config", writeFile(t, filepath.Join(dir, "agent.hcl"), text), "-config", extra)
	}
	us := start(t, "us", "")
	t.Setenv("SHEAF_ADDR", us)
	stop, stopped := make(chan struct{}), make(chan struct{})
	ready := make(chan struct{})
	go func() {
		defer close(stopped)
		t.Run("region eu", func(t *testing.T) {
			start(t, "eu", fmt.Sprintf("  authoritative = \"us\"\n  join = [\"127.0.0.1:%d\"]\n", federationPort))
			close(ready)
			<-stop
		})
	}()
	select {
	case <-ready:
	case <-stopped:
		t.FailNow()
	}
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) { // polls: the regions connect over the network
		if got := runCLI(t.Context(), "region", "list", "-t",
			"{{range .}}{{.name}}={{.reachable}} {{end}}"); got.out == "eu=true us=true \n" {
			break
		} else if time.Now().After(deadline) {
			t.Fatalf("got %+v, want both regions reachable", got)
		}
	}
	return func() {
		close(stop)
		<-stopped
	}
}

func TestRegions(t *testing.T) {
	stopEU := startRegions(t)
	ctx := context.Background()
	dir := t.TempDir()
	job := writeFile(t, filepath.Join(dir, "job.hcl"),
		"job \"words\" {\n  count = 2\n  task \"t\" {\n    driver = \"exec\"\n    config {\n      command = \"sh\"\n"+
			"      args = [\"-c\", \"echo $SHEAF_REGION > $SHEAF_OUTPUT_ALL/$SHEAF_PARTITION_INDEX\"]\n    }\n  }\n"+
			"  output \"all\" {\n    path = \"/all\"\n  }\n}\n")
	check := func(args string, code int, out, want string) {
		t.Helper()
		got := runCLI(ctx, strings.Fields(args)...)
		if got.code != code || !strings.Contains(got.out, out) || !strings.Contains(got.err, want) {
			t.Errorf("agent %s: got exit %d\n%s%s\nwant exit %d, %q and %q", args, got.code, got.out, got.err, code, out, want)
		}
	}
	check("job run -region eu -id there -o "+filepath.Join(dir, "result")+" "+job, 0, "", "there succeeded")
	if b, err := os.ReadFile(filepath.Join(dir, "result/outputs/all/1")); err != nil || string(b) != "global\n" {
		t.Errorf("got result %q, %v, want the region's own name", b, err)
	}
	check("job run -region eu -detach -id later "+job, 0, "later", "agent job status -region eu -watch later")
	check("job status -watch last", 0, "", "succeeded")
	check("job logs -region us last", 2, "", "no run or job is called")
	check("job run -id here "+job, 0, "", "agent job logs here")
	check("job status there", 0, "there succeeded", "")
	check("job status -region eu here", 2, "", "`agent job list -region eu` lists the runs")
	check("job status -region mars here", 2, "", "known: eu, us")
	check("job list -region us -q", 0, "here\n", "")
	check("job list -region * -q", 0, "later\nthere\nhere\n", "")
	check("node list -region * -json", 0, "\"region\": \"eu\"", "")
	check("server members -region *", 0, "us      us1   server,client", "")
	check("server members", 0, "LEADER  VERSION", "")
	check("operator snapshot save "+filepath.Join(dir, "us.snap"), 0, "region   us\n", "")
	check("job status -region * here", 2, "", "`agent region list` lists them")
	check("job list -region * -per-page 1", 2, "", "cannot be combined with -region '*'")
	check("job list -region * -filter x==", 2, "", "malformed filter")
	check("server leave -region eu", 2, "", "the connected agent, us1, is not in region eu")
	check("tls show -region eu nowhere", 2, "", "")
	check("region list", 0, "eu    1        eu1     yes", "")
	for line := range strings.Lines(runCLI(ctx, "region", "list").out) {
		if len(line) > 80 {
			t.Errorf("got %q, want at most 80 columns", line)
		}
	}
	regionJob := func(name, region, regions string) string {
		return writeFile(t, filepath.Join(dir, name+".hcl"),
			"job \""+name+"\" {\n"+region+
				"  task \"t\" {\n    driver = \"exec\"\n    config {\n      command = \"sh\"\n      args = [\"-c\", \"echo ran\"]\n"+
				"    }\n  }\n"+
				regions+"}\n")
	}
	both := regionJob("both", "",
		"  multiregion {\n    region \"eu\" {\n      count = 2\n    }\n    region \"us\" {\n      count = 1\n    }\n  }\n")
	check("job plan "+both, 0, "region us, the home of the run: 1 partition; 1 node can run it, with capacity for ", "")
	check("job run -id both "+both, 0, "", "  region eu: 2 succeeded\n  region us: 1 succeeded\n")
	check("job run -region eu -detach -id both "+both, 0, "both", "")
	check("job status -region eu both", 0, "region eu: 2 succeeded", "")
	check("job logs both", 0, "0@region eu| ran\n1@region eu| ran\n2@", "")
	check("job logs -region eu both", 0, "0@region eu| ran", "")
	check("partition status both/1", 0, "region eu", "")
	check("job delete -region eu both", 0, "", "")
	check("job plan "+regionJob("mars", "", "  multiregion {\n    region \"mars\" {\n    }\n  }\n"), 5, "", `region "mars" is not known`)
	named := regionJob("named", "  region = \"eu\"\n", "")
	check("job run -detach -id named "+named, 0, "named", "agent job status -region eu -watch named")
	check("job status -watch named", 0, "named succeeded", "")
	check("job run -id ours -region us "+regionJob("ours", "  region = \"eu\"\n", ""), 0, "", "ours succeeded")
	check("job run "+regionJob("nowhere", "  region = \"mars\"\n", ""), 2, "", "known: eu, us")
	check("region accept eu", 2, "", "waits for no operator")
	check("region remove -yes eu", 2, "", "can still be reached")
	for _, run := range []string{"named", "ours"} {
		check("job delete "+run, 0, "", "")
	}

	var rows []map[string]any
	if got := runCLI(ctx, "job", "list", "-region", "*", "-json"); json.Unmarshal([]byte(got.out), &rows) != nil || len(rows) != 3 ||
		rows[0]["region"] != "eu" || rows[2]["region"] != "us" || rows[2]["id"] != "here" {
		t.Errorf("got %s, want three runs with their regions", got.out)
	}
	t.Run("environment", func(t *testing.T) {
		t.Setenv("SHEAF_REGION", "eu")
		check("job list -q", 0, "later\nthere\n", "")
		check("job status here", 2, "", "`agent job list` lists the runs")
		check("job status -region us there", 2, "", "`agent job list -region us` lists the runs")
		t.Setenv("SHEAF_REGION", "global")
		check("job list -q", 0, "here\n", "")
		check("job plan "+named, 0, "", `SHEAF_REGION=global overrides region = "eu" in the jobspec`)
		if got := runCLI(ctx, "job", "plan", "-region", "us", named); strings.Contains(got.err, "SHEAF_REGION") {
			t.Errorf("with -region: got %q, want no note about the variable", got.err)
		}
	})

	stopEU()
	check("job list -region eu", 1, "", `region "eu" cannot be reached: last heard of`)
	check("job list -region *", 1, "us      here", `missing: region "eu" cannot be reached: last heard of`)
	check("region list", 0, "no, for ", "")
	check("region remove eu", 2, "", "region eu has no runs or outputs in common with this region")
	check("region remove eu", 2, "", "to do it, add -yes")
	check("region remove -yes eu", 0, "", "region eu is removed")
	check("region list -q", 0, "us\n", "")
}

// TestAddRegionFlag: the command lines in hints name the region that the user chose.
func TestAddRegionFlag(t *testing.T) {
	root := commandTree()
	for text, want := range map[string]string{
		"see it: agent job status -watch r":                  "see it: agent job status -region eu -watch r",
		"`agent acl token self` shows it, `agent events`":    "`agent acl token self -region eu` shows it, `agent events -region eu`",
		"agent operator raft list-peers shows it":            "agent operator raft list-peers -region eu shows it",
		"an agent of the region; agent job":                  "an agent of the region; agent job",
		"start one with `agent dev`, or `agent tls cert -x`": "start one with `agent dev`, or `agent tls cert -x`",
		"agent secret keygen":                                "agent secret keygen",
		"agent standing delete -region us j":                 "agent standing delete -region us j",
		"agent run -only-failed -on cluster -region eu -- x": "agent run -only-failed -on cluster -region eu -- x",
		"agent run -resume --region=eu -- x":                 "agent run -resume --region=eu -- x",
		"agent secret put KEY_1 -region eu":                  "agent secret put KEY_1 -region eu",
		"agent job list · agent node list -region us":        "agent job list -region eu · agent node list -region us",
		"`agent job list`, or add -region us":                "`agent job list -region eu`, or add -region us",
	} {
		if got := addRegionFlag(root, "eu", text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
	t.Setenv("SHEAF_REGION", "eu")
	if got := addRegionFlag(root, "eu", "agent job list"); got != "agent job list" {
		t.Errorf("with the region in the environment: got %s, want no flag", got)
	}
}

// TestReduceInExcludedHome: the reduce waited for a node outside the home, where it never runs.
func TestReduceInExcludedHome(t *testing.T) {
	defer startRegions(t)()
	job := writeFile(t, filepath.Join(t.TempDir(), "job.hcl"), `job "elsewhere" {
  shell = "true"
  output "rows" {}
  reduce "sum" { shell = "true" }
  constraint {
    attribute = "${node.region}"
    operator  = "!="
    value     = "us"
  }
  multiregion {
    region "us" {}
    region "eu" {}
  }
}`)
	wantExit(t, exit.OK, "succeeded", "job", "run", "-timeout", "10s", job)
}
