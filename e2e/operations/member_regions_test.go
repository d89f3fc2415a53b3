package operations

import "testing"

// TestFederationChanges: a federation of `agent cluster init` could not admit a running cluster, remove a running region, or outlive its
// authoritative region.
func TestFederationChanges(t *testing.T) {
	const (
		federate    = "echo REGION-TOKEN | agent cluster init -federate 10.20.0.11 -region "
		writePolicy = `echo 'namespace "default" { policy = "read" }' > read.hcl; agent acl policy apply read read.hcl`
		run         = "rm -rf out; agent job run -q -o out both.hcl && cat out/stdout"
	)
	s := newMemberSite(t, machine{"eu-1", "10.20.0.11"}, machine{"us-1", "10.20.0.31"}, machine{"us-2", "10.20.0.32"})
	s.write("us-1/root/both.hcl", `job "both" {
  shell = "echo ${node.name} $(printf %s $WORD | wc -c)"
  task "both" {
    secret "word" { env = "WORD" }
  }
  multiregion {
    region "eu" { count = 1 }
    region "us" { count = 1 }
    grace = "5s"
  }
}`)
	s.noteTokens(s.run("eu-1", "agent cluster init -region eu -client; printf europe | agent secret put word; agent cluster token region"))
	s.wantRejection("us-1", federate+"eu", `has a region "eu" already`)

	s.noteTokens(s.run("us-1", "agent cluster init -client"))
	s.want("us-2", "echo SERVER-TOKEN | agent cluster join 10.20.0.31")
	s.await("us-1", "agent operator raft list-peers -t '{{range .}}{{if .voter}}+{{end}}{{end}}'", "++")
	s.run("us-1", "printf usa | agent secret put word; agent job run -q -id kept -exec -- echo kept")
	s.want("us-1", federate+"us")
	s.want("us-2", federate+"us")
	s.await("us-1", run, "eu-1 6\nus-1 3\n")
	s.want("us-1", "agent job results -o kept kept; cat kept/stdout", "\nkept\n")

	s.want("us-1", "agent operator snapshot save us.snap; agent operator snapshot restore -force us.snap", "agent region accept")
	s.await("us-1", run, "agent region accept -region eu us")
	s.run("eu-1", "agent region accept -region eu us")
	s.await("us-1", run, "eu-1 6\nus-1 3\n")

	s.wantFailure("eu-1", "agent region remove -yes us", "can still be reached", "-force")
	s.run("eu-1", "agent region remove -yes -force us")
	s.wantFailure("us-1", run, "region eu did not answer", "region eu: 1 cancelled")
	s.wantFailure("eu-1", "agent job list -region us", `region "us" is not known`)

	s.want("us-1", "agent region remove -yes -force eu", "agent cluster init")
	s.wantFailure("us-1", writePolicy, "was removed", "agent cluster init")
	s.run("us-1", "agent cluster init")
	s.run("us-2", "agent cluster init")
	s.await("us-1", writePolicy, "is in effect")

	s.noteTokens(s.run("us-1", "agent cluster token region"))
	s.want("eu-1", "echo REGION-TOKEN | agent cluster init -federate 10.20.0.31")
	s.await("eu-1", "agent acl policy list -q", "read\n")
	s.await("us-1", run, "eu-1 6\nus-1 3\n")
}
