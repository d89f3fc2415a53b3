package operations

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// regionMachines are the machines of docs/regions.md, by region.
var regionMachines = map[string]machine{"eu": {"eu-1", "10.20.0.11"}, "us": {"us-1", "10.20.0.21"}}

// TestRegions follows docs/regions.md.
func TestRegions(t *testing.T) {
	followGuide(newMemberSite(t, regionMachines["eu"], regionMachines["us"]), regionsFile, map[string]step{
		"One job in several regions": {after: checkRanInBoth},
		"Inputs that stay in their region": {
			waits: map[string]string{"cat > count.hcl": "until agent node list && agent node list -region us; do sleep 1; done"},
			after: func(s *site) { s.want("eu-1", "cat count/outputs/counts/words", "4 eu-1\n4 us-1\n") },
		},
	})
}

// TestRegionsWithOwnCAs: two clusters, both called global, become a federation while they work, and lose no run.
func TestRegionsWithOwnCAs(t *testing.T) {
	s := newSite(t, []machine{{desk, "10.20.0.2"}, regionMachines["eu"], regionMachines["us"]})
	checkout(s)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(s.logs())
		}
	})
	s.run(desk, harness.ReadFile(t, "testdata/two-clusters.sh"))
	followSections(s, ownCAFile, map[string]step{"Regions": {before: startRunsInBoth, waits: ownCARegionWaits, after: checkRunsSurvived}})
	for _, m := range regionMachines {
		s.run(m.name, "systemctl stop sheaf")
	}
}

// gatedJob is a job of 20 partitions. The first half ends immediately, the others when the file /srv/go exists on their machine.
const gatedJob = `
job "gated" {
  count = 20
  task "wait" {
    driver = "exec"
    config {
      command = "/bin/sh"
      args    = ["-c", "[ ${partition.index} -lt 10 ] || until [ -e /srv/go ]; do sleep 0.1; done; ` +
	`echo ${partition.index} on ${node.name} > /out/line"]
    }
  }
  output "out" {
    path  = "/out"
    merge = "concat"
  }
}`

// inRegion makes a command use the agent of a region, with the token in a file.
func inRegion(region, token, command string) string {
	return fmt.Sprintf("(cd ~/regions; export SHEAF_ADDR=https://%s:7610 SHEAF_CACERT=%s/ca.pem SHEAF_TOKEN=$(cat %s); %s)",
		regionMachines[region].address, region, token, command)
}

// startRunsInBoth finishes a run in each cluster, and begins another one that is under way while they are connected.
func startRunsInBoth(s *site) {
	s.write(desk+"/root/regions/gated.hcl", gatedJob)
	for region := range regionMachines {
		own := region + "/token"
		if name := s.run(desk,
			inRegion(region, own, "agent region list -t '{{range .}}{{.name}}{{end}}'")); strings.TrimSpace(name) != "global" {
			s.t.Fatalf("cluster %s: got name %q, want global", region, name)
		}
		s.run(desk, inRegion(region, own, "agent job run -name earlier -exec -- echo earlier in "+region))
		s.run(desk, inRegion(region, own, "agent job run -detach gated.hcl"))
		waitOutput(s, inRegion(region, own, "agent job status gated -t '{{.status}} {{.partitions.succeeded}}'"), func(out string) bool {
			return out == "running 10"
		})
	}
}

// checkRunsSurvived: the runs continue, and their results are complete and can be read from both regions. The restarts count as no
// failure of a partition.
func checkRunsSurvived(s *site) {
	for region, m := range regionMachines {
		if status := s.run(desk,
			inRegion(region, region+"/token", "agent job status gated -t '{{.status}}'")); strings.TrimSpace(status) != "running" {
			s.t.Errorf("run in %s after federating: got status %s, want running", region, status)
		}
		s.run(m.name, "touch /srv/go")
		s.run(desk, inRegion(region, "token", "agent job wait gated"))
	}
	for via := range regionMachines {
		for region, m := range regionMachines {
			dir := "from-" + via + "-in-" + region
			s.run(desk, inRegion(via, "token", fmt.Sprintf("agent job results gated -region %s -o %s", region, dir)))
			want := ""
			for i := range 20 {
				want += fmt.Sprintf("%d on %s\n", i, m.name)
			}
			if got := s.read(desk + "/root/regions/" + dir + "/outputs/out/line"); got != want {
				s.t.Errorf("result in %s, read from %s: got\n%s\nwant\n%s", region, via, got, want)
			}
			if via == region {
				continue
			}
			if out := s.run(desk, inRegion(via, "token", "agent job logs earlier -region "+region)); !strings.Contains(out,
				"earlier in "+region) {
				s.t.Errorf("log in %s, read from %s: got %q, want the run's output", region, via, out)
			}
			if out := s.run(desk, inRegion(via, "token",
				"agent partition list gated -t '{{range .}}{{.failures}}{{end}}' -region "+region)); strings.Trim(out, "0\n") != "" {
				s.t.Errorf("run in %s: got failures %s, want none", region, out)
			}
		}
	}
}

// checkRanInBoth: each partition of the run over both regions is in the result once, with the regions' shares as written.
func checkRanInBoth(s *site) {
	want := ""
	for i := range 20 {
		want += fmt.Sprintf("partition %d on %s\n", i, map[bool]string{true: "eu-1", false: "us-1"}[i < 12])
	}
	if got := s.read("eu-1/root/both/outputs/greetings/line"); got != want {
		s.t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
