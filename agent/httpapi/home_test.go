package httpapi_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// multiregionJob returns a mock job with two partitions in each of the regions eu and us.
func multiregionJob(name string) string {
	return fmt.Sprintf(
		`{"name":%q,"task":{"name":"t","driver":"mock"},"multiregion":{"regions":[{"name":"eu","count":2},{"name":"us","count":2}]}}`, name)
}

// awaitLevel waits until the region's log allows runs over several regions.
func (s *testAgent) awaitLevel() {
	s.t.Helper()
	await(s.t, "the level of the log has risen", func() (bool, any) {
		_, _, body := s.call("GET", "/v1/operator/level", "")
		return strings.Contains(body, fmt.Sprintf(`"level":%d`, level.Newest)), body
	})
}

// request is a request with the expected status and a part of the expected response.
type request struct {
	method, path, body string
	status             int
	wantBody           string
}

func (s *testAgent) checkRequests(t *testing.T, all []request) {
	t.Helper()
	for _, c := range all {
		if status, _, body := s.call(c.method, c.path, c.body); status != c.status || !strings.Contains(body, c.wantBody) {
			t.Errorf("%s %s: got %d %.400s\nwant %d and %s", c.method, c.path, status, body, c.status, c.wantBody)
		}
	}
}

// TestOneRunInAllRegions: every region serves a run over several regions as its home does, and lists it once.
func TestOneRunInAllRegions(t *testing.T) {
	eu, us := federated(t)
	eu.awaitLevel()
	us.awaitLevel()
	eu.awaitRegion("us")
	eu.runJob("both", multiregionJob("spread"))
	eu.runMockJob("alone", 1)
	eu.checkRequests(t, []request{
		{"GET", "/v1/jobs", "", 200, `"id":"both"`},
		{"GET", "/v1/region/us/jobs", "", 200, `[]`},
		{"GET", "/v1/region/us/job/both", "", 200, `"total":4`}, // there, and back
		{"GET", "/v1/region/us/job/alone", "", 404, `no run or job is called \"alone\"`},
	})
	us.checkRequests(t, []request{
		{"GET", "/v1/jobs", "", 200, "[]"},
		{"GET", "/v1/jobs?name=spread", "", 200, "[]"},
		{"GET", "/v1/job/both", "", 200, `"succeeded":4`},
		{"GET", "/v1/job/bo", "", 200, `"id":"both"`},
		{"GET", "/v1/job/spread/summary", "", 200, `"succeeded":4`},
		{"GET", "/v1/job/spread", "", 404, "no run or job"}, // a name means the region's own runs, except to show progress
		{"GET", "/v1/job/spread/results", "", 404, "no run or job"},
		{"GET", "/v1/jobs?shares=true", "", 200, `"id":"both"`},
		{"GET", "/v1/job/both?namespace=other", "", 404, "no run or job"},
		{"GET", "/v1/job/both/summary", "", 200, `"succeeded":4`},
		{"GET", "/v1/job/both/partitions?partitions=3", "", 200, `[{"index":3,"state":"succeeded"`},
		{"GET", "/v1/job/both/summary", "", 200,
			`"regions":[{"name":"eu","home":true,"partitions":{"total":2,"pending":0,"assigned":0,"running":0,"succeeded":2,`},
		{"GET", "/v1/job/both", "", 200, `{"name":"us","partitions":{"total":2,`},
		{"GET", "/v1/partition/both/2/tries", "", 200, `"node_name":"region us"`},
		{"GET", "/v1/job/both/explain?partition=3", "", 200, "attempt 1 on region us was committed"},
		{"GET", "/v1/job/both/timeline", "", 200, `"name":"region us"`},
		{"GET", "/v1/partition/both/0", "", 200, `"state":"succeeded"`},
		{"GET", "/v1/partition/both/0/tries", "", 200, `"attempt":1`},
		{"GET", "/v1/job/both/grid", "", 200, "3333"},
		{"GET", "/v1/job/both/explain?partition=0", "", 200, "was committed"},
		{"GET", "/v1/job/both/timeline", "", 200, `"lanes":[{`},
		{"GET", "/v1/job/both/logs?partition=0", "", 200, ""},
		{"GET", "/v1/job/both/records?partitions=0", "", 200, `"partition":0`},
		{"GET", "/v1/job/both/results", "", 200, ""},
		{"POST", "/v1/job/both/stop", "{}", 200, `"status":"succeeded"`},
		{"POST", "/v1/job/both/retry", `{"failed":true}`, 409, "conflict"},
		{"GET", "/v1/region/us/job/both", "", 200, `"succeeded":4`},

		{"GET", "/v1/job/alone", "", 200, `"id":"alone"`},
		{"GET", "/v1/job/alone/grid", "", 200, "3"},
		{"GET", "/v1/job/alon", "", 404, "no run or job"},
		{"GET", "/v1/region/us/job/alone", "", 404, "no run or job"},
		{"GET", "/v1/job/nowhere", "", 404, "no run or job"},

		{"PUT", "/v1/jobs", `{"id":"both","job":` + multiregionJob("spread") + `}`, 200, `"created":false`},
		{"PUT", "/v1/jobs", `{"id":"both","job":` + multiregionJob("other") + `}`, 409, `region \"eu\": run both exists with another job`},
		{"PUT", "/v1/jobs", `{"id":"alone","job":` + multiregionJob("spread") + `}`, 409,
			`region \"eu\": run alone exists with another job`},
		{"GET", "/v1/metrics", "", 200, `sheaf_runs{status="succeeded"} 0`},
		{"DELETE", "/v1/job/both", "", 204, ""},
		{"GET", "/v1/job/both", "", 404, "both"},
	})
}

// TestPlanOverRegions: a plan reports what each region would run, and why one would get nothing.
func TestPlanOverRegions(t *testing.T) {
	eu, us := federated(t)
	eu.awaitLevel()
	us.awaitLevel()
	eu.awaitRegion("us")
	job := func(regions, more string) string {
		return `{"name":"x","task":{"name":"t","driver":"mock"},"multiregion":{"regions":[` + regions + `]}` + more + `}`
	}
	for body, want := range map[string]string{
		multiregionJob("x"): `"regions":[{"name":"eu","home":true,"answers":true,"partitions":2,"eligible_nodes":1,`,
		job(`{"name":"us"},{"name":"eu"}`,
			`,"count":100`): `{"name":"us","answers":true,"partitions":50,"estimated":true,"eligible_nodes":1,`,
		job(`{"name":"us","count":1},{"name":"mars","count":1}`, ``): `region \"mars\" is not known`,
		job(`{"name":"us"}`,
			`,"constraints":[{"attribute":"${node.class}","operator":"=","value":"gpu"}]`): `"problem":"no node can run it: `,
	} {
		if status, _, got := eu.call("POST", "/v1/jobs/plan", body); status != 200 || !strings.Contains(got, want) {
			t.Errorf("%s: got %d %s\nwant %s", body, status, got, want)
		}
	}
}

// TestRestoredRegion: a region takes no work of one that was restored until an operator accepts it.
func TestRestoredRegion(t *testing.T) {
	eu, us := federated(t)
	eu.awaitLevel()
	us.awaitLevel()
	eu.awaitRegion("us")
	eu.runJob("both", multiregionJob("spread"))
	us.checkRequests(t, []request{
		{"POST", "/v1/regions/accept", `{"region":"eu"}`, 409, "waits for no operator"},
		{"POST", "/v1/regions/accept", `{"region":"us"}`, 409, "is this one"},
		{"POST", "/v1/regions/accept", `{"region":"mars"}`, 404, "known: eu, us"},
		{"POST", "/v1/regions/remove", `{"region":"eu"}`, 409, "can still be reached"},
	})
	_, _, snapshot := eu.call("GET", "/v1/operator/snapshot", "")
	if status, _, body := eu.call("PUT", "/v1/operator/snapshot", snapshot); status != 200 {
		t.Fatal(status, body)
	}
	status := func(want bool) {
		t.Helper()
		await(t, fmt.Sprintf("region eu is rejected: %t", want), func() (bool, any) {
			_, _, body := us.call("GET", "/v1/regions/status", "")
			return strings.Contains(body, `"not_accepted":"region eu continues from a restored snapshot`) == want, body
		})
	}
	status(true)
	if _, _, body := eu.call("POST", "/v1/jobs/plan", multiregionJob("x")); !strings.Contains(body, "run `agent region accept eu` here") {
		t.Errorf("got plan %s, want it to report that region us rejects the run", body)
	}
	us.checkRequests(t, []request{{"POST", "/v1/regions/accept", `{"region":"eu"}`, 204, ""}})
	status(false)
	eu.runJob("again", multiregionJob("spread"))
}

// TestHomeIsUnreachable: while the home of a run does not respond, the others report that. Once it is removed, its runs are gone.
func TestHomeIsUnreachable(t *testing.T) {
	p := freePort(t)
	us := startAgent(t, bootstrapFederation("us", p))
	t.Run("with the home", func(t *testing.T) {
		eu := startAgent(t, joinFederation("eu", "us", p))
		us.awaitRegion("eu")
		eu.awaitRegion("us")
		eu.awaitLevel()
		us.awaitLevel()
		eu.runJob("both", multiregionJob("spread"))
	})
	us.checkRequests(t, []request{
		{"GET", "/v1/job/both", "", 503, `run both belongs to region \"eu\", which does not answer`},
		{"POST", "/v1/job/both/stop", "{}", 503, `region \"eu\"`},
		{"GET", "/v1/job/nowhere", "", 404, "not all regions have answered: eu"},
		{"PUT", "/v1/jobs", `{"id":"both","job":` + multiregionJob("spread") + `}`, 503, `region \"eu\"`},
		{"POST", "/v1/regions/remove", `{"region":"eu","dry_run":true}`, 200, `"shares":1,"share_outputs":2`},
		{"GET", "/v1/regions", "", 200, `["eu","us"]`},
		{"POST", "/v1/regions/remove", `{"region":"eu"}`, 200, `"shares":1,"share_outputs":2`},
		{"GET", "/v1/regions", "", 200, `["us"]`},
		{"POST", "/v1/regions/remove", `{"region":"eu"}`, 404, "is not known"},
		{"GET", "/v1/job/both", "", 404, "both"},
	})
}

// TestHomeChecksTheToken: a run over several regions is open to the tokens that its home accepts. The forwarding region does not
// check them.
func TestHomeChecksTheToken(t *testing.T) {
	eu, us := federated(t, withACLs)
	root := eu.clientFor(firstSecret)
	if _, err := root.BootstrapACL(t.Context(), firstSecret); err != nil {
		t.Fatal(err)
	}
	us.awaitLevel()
	reads := eu.grant("reads", `namespace "default" { policy = "read" }`)
	await(t, "eu takes the run", func() (bool, any) {
		status, _, body := eu.callAs("PUT", "/v1/jobs", `{"id":"both","job":`+multiregionJob("spread")+`}`, firstSecret)
		return status == 200, body
	})
	await(t, "us says that it has succeeded", func() (bool, any) {
		run, _, err := us.clientFor(reads).Run(t.Context(), "both", api.Read{})
		return err == nil && run.Status == sheaf.RunSucceeded, fmt.Sprint(run.Status, err)
	})
	for _, c := range []struct {
		method, path, body, secret string
		status                     int
	}{
		{"GET", "/v1/job/both", "", "", 401},
		{"GET", "/v1/job/both/logs?partition=0", "", "", 401},
		{"POST", "/v1/job/both/stop", "{}", "", 401},
		{"POST", "/v1/job/both/stop", "{}", reads, 403},
		{"DELETE", "/v1/job/both", "", reads, 403},
		{"GET", "/v1/job/both", "", "a secret of nobody, in any of the regions", 401},
		{"POST", "/v1/job/both/stop", "{}", firstSecret, 200},
	} {
		if status, _, body := us.callAs(c.method, c.path, c.body, c.secret); status != c.status {
			t.Errorf("%s %s with %q: got %d %s, want %d", c.method, c.path, c.secret, status, body, c.status)
		}
	}
}
