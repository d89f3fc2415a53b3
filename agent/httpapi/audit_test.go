package httpapi_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/agent"
	"github.com/sheaf-run/agent/agent/audit"
	"github.com/sheaf-run/agent/agent/httpapi"
	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/acl"
	"github.com/sheaf-run/agent/sheaf"
)

// auditLog is the audit log of an agent under test.
type auditLog struct {
	t    *testing.T
	file string
	seen int
}

func newAuditLog(t *testing.T) *auditLog {
	return &auditLog{t, filepath.Join(t.TempDir(), "audit.log"), 0}
}

func (l *auditLog) configure(c *agent.Config) { c.Audit = &agent.AuditConfig{File: l.file} }

// next returns the records since the last call.
func (l *auditLog) next() (records []audit.Record) {
	l.t.Helper()
	b, err := os.ReadFile(l.file)
	if err != nil {
		l.t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		var r audit.Record
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			l.t.Fatalf("decode a record: %v: %s", err, line)
		}
		records = append(records, r)
	}
	records = records[l.seen:]
	l.seen += len(records)
	return records
}

// formatRecords formats a record for comparison.
func formatRecords(all []audit.Record) string {
	var lines []string
	for _, r := range all {
		lines = append(lines,
			fmt.Sprintf("%s %s %s %s %q %s from=%q %s",
				r.Result, r.Method, r.Endpoint, r.Kind, r.Object, r.Namespace, r.From, []byte(r.Change)))
	}
	return strings.Join(lines, "\n")
}

// callWithHeader sends a request with a header, and returns the response without its body.
func (s *testAgent) callWithHeader(header, value, method, path, body string) *http.Response {
	s.t.Helper()
	req, err := http.NewRequest(method, s.url(path), strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	req.Header.Set(header, value)
	resp, err := s.http.Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	resp.Body.Close()
	return resp
}

// readOnlyEndpoints are the endpoints that change nothing although their method is not GET.
var readOnlyEndpoints = []string{"POST /v1/jobs/parse", "PUT /v1/jobs/parse", "POST /v1/jobs/plan", "POST /v1/inputs/preview",
	"POST /v1/standing/{name}/backfill"}

// TestEveryChangeIsAudited walks through the table of endpoints, so it covers new ones: every rejected request has one
// record, and so has every request that may change something.
func TestEveryChangeIsAudited(t *testing.T) {
	changing := 0
	for rows := range slices.Chunk(httpapi.Table(), 80) { // an agent records only 100 rejections in a burst
		changing += checkAudited(t, rows)
	}
	if changing < 25 {
		t.Errorf("got %d mutating endpoints, want at least 25", changing)
	}
}

// checkAudited calls endpoints of a new agent, and returns how many of them change something.
func checkAudited(t *testing.T, rows []httpapi.Row) (changing int) {
	log := newAuditLog(t)
	s := startAgent(t, withACLs, log.configure)
	created, err := s.clientFor(firstSecret).BootstrapACL(t.Context(), firstSecret)
	if err != nil {
		t.Fatal(err)
	}
	if got := log.next(); len(got) != 1 || got[0].Kind != "token" || got[0].Object != created.Accessor || got[0].Result != audit.Done {
		t.Errorf("bootstrap: got %+v, want one record with the accessor", got)
	}
	paths := strings.NewReplacer("{job}", "nope", "{n}", "0", "{pool}", "nope", "{node}", "nope", "{name}", "nope", "{accessor}", "nope",
		"{join_token}",
		"nope", "{namespace}",
		"nope", "{secret}", "nope", "{profile}", "heap")
	for _, e := range rows {
		endpoint, path := e.Method+" "+e.Path, paths.Replace(e.Path)
		if e.Capability != acl.Anyone {
			status, header, _ := s.callAs(e.Method, path, "", "")
			if got := log.next(); len(got) != 1 || got[0].Result != audit.Rejected || got[0].Endpoint != e.Path || got[0].Object == "" ||
				got[0].Status != status || got[0].Code != "no_identity" || got[0].Request != header.Get("X-Request-Id") {
				t.Errorf("%s without a token: got %+v, want one record of the rejection", endpoint, got)
			}
		}
		if e.Method == http.MethodGet || slices.Contains(readOnlyEndpoints, endpoint) {
			continue
		}
		changing++
		status, _, body := s.callAs(e.Method, path, "{}", firstSecret)
		got := log.next()
		if len(got) != 1 || got[0].Result == audit.Rejected || (got[0].Result == audit.Done) != (status < 400) ||
			got[0].Endpoint != e.Path || got[0].Object == "" || e.Capability != acl.Anyone && got[0].Token != created.Accessor {
			t.Errorf("%s: %d %s\ngot %+v, want one matching record", endpoint, status, body, got)
		}
	}
	for _, path := range []string{"/v1/jobs", "/v1/acl/tokens"} {
		s.callAs("GET", path, "", firstSecret)
	}
	s.callAs("POST", "/v1/jobs/plan", mockJob("j", 1), firstSecret)
	if got := log.next(); len(got) != 0 {
		t.Errorf("reads: got %s, want no records", formatRecords(got))
	}
	if b, _ := os.ReadFile(log.file); strings.Contains(string(b), firstSecret) {
		t.Error("got the secret of a token in the log, want only its accessor")
	}
	return changing
}

// TestAuditedObjects: a record names the run, node or setting, and the requested change.
func TestAuditedObjects(t *testing.T) {
	log := newAuditLog(t)
	s := startAgent(t, log.configure)
	s.runMockJob("r-1", 1)
	for _, c := range []struct{ method, path, body, want string }{
		{"PUT", "/v1/jobs", `{"id":"r-1","job":` + mockJob("noop", 1) + `}`, `done PUT /v1/jobs run "r-1" default from="" `},
		{"POST", "/v1/job/noop/retry", `{"partitions":"0"}`,
			`failed POST /v1/job/{job}/retry run "r-1" default from="" {"partitions":"0"}`},
		{"POST", "/v1/job/r-1/stop", `{}`, `done POST /v1/job/{job}/stop run "r-1" default from="" `},
		{"DELETE", "/v1/job/none", "", `failed DELETE /v1/job/{job} run "none"  from="" `},
		{"POST", "/v1/node/a%0Ab/eligibility",
			`{"eligible":false}`, `failed POST /v1/node/{node}/eligibility node "a\nb"  from="" {"eligible":false}`},
		{"PUT", "/v1/secret/key", `{"value":"aGlkZGVu"}`, `done PUT /v1/secret/{secret} secret "key"  from="" `},
		{"PUT", "/v1/operator/autopilot/config", `{`,
			`failed PUT /v1/operator/autopilot/config setting "operator/autopilot/config"  from="" `},
		{"POST", "/v1/operator/raft/remove-peer", `{"id":"x"}`, `failed POST /v1/operator/raft/remove-peer server "x"  from="" `},
	} {
		log.next()
		status, _, body := s.call(c.method, c.path, c.body)
		if got := formatRecords(log.next()); got != c.want {
			t.Errorf("%s %s: %d %s\ngot  %s\nwant %s", c.method, c.path, status, body, got, c.want)
		}
	}
	// Rejected before it reaches an endpoint.
	s.callWithHeader("Origin", "http://elsewhere.example", "DELETE", "/v1/job/r-1", "")
	if got, want := formatRecords(log.next()), `refused DELETE /v1/job/{job} run "r-1"  from="" `; got != want {
		t.Errorf("a foreign origin: got %s, want %s", got, want)
	}
}

// TestAuditedOnce: a request that one region forwards to another has one record, in the region that served it.
func TestAuditedOnce(t *testing.T) {
	euLog, usLog := newAuditLog(t), newAuditLog(t)
	p := freePort(t)
	eu := startAgent(t, bootstrapFederation("eu", p), euLog.configure)
	us := startAgent(t, joinFederation("us", "eu", p), usLog.configure)
	us.awaitRegion("eu")
	eu.runMockJob("r-1", 1)
	euLog.next()
	for _, c := range []struct{ method, path, body, want string }{
		{"DELETE", "/v1/region/eu/job/r-1", "", `done DELETE /v1/job/{job} run "r-1" default from="us" `},
		{"POST", "/v1/region/eu/node/none/drain", `{"force":true}`,
			`failed POST /v1/node/{node}/drain node "none"  from="us" {"force":true}`},
	} {
		resp := us.callWithHeader("X-Request-Id", "mine-1", c.method, c.path, c.body)
		inEU, inUS := euLog.next(), usLog.next()
		if formatRecords(inEU) != c.want || len(inUS) != 0 {
			t.Errorf("%s %s: got %d\neu has %s\nus has %s\nwant %s",
				c.method, c.path, resp.StatusCode, formatRecords(inEU), formatRecords(inUS), c.want)
			continue
		}
		if r := inEU[0]; r.Request != "mine-1" || r.Address != "127.0.0.1" || r.Region != "eu" ||
			resp.Header.Get("X-Request-Id") != "mine-1" {
			t.Errorf("got %+v, want the caller's request ID and address, in region eu", r)
		}
	}
	if status, _, _ := us.call("DELETE", "/v1/region/mars/job/r-1", ""); status != 404 {
		t.Errorf("unknown region: got %d, want 404", status)
	}
	if got, want := formatRecords(usLog.next()), `failed DELETE /v1/job/{job} run "r-1"  from="" `; got != want {
		t.Errorf("an unknown region: got %s, want %s", got, want)
	}
}

// TestEventsNameTheRequester: the events of a request name the caller's token, and those of the leader's own decisions
// nobody.
func TestEventsNameTheRequester(t *testing.T) {
	s := startAgentWithACLs(t)
	if _, err := s.clientFor(firstSecret).BootstrapACL(t.Context(), firstSecret); err != nil {
		t.Fatal(err)
	}
	secret := s.grant("ann", `namespace "*" { policy = "write" }`)
	ann := s.clientFor(secret)
	if status, _, body := s.callAs("PUT", "/v1/jobs", `{"id":"r","job":`+mockJob("j", 1)+`}`, secret); status != http.StatusOK {
		t.Fatal(status, body)
	}
	await(t, "the run ends", func() (bool, any) {
		run, _, err := ann.Run(t.Context(), "r", api.Read{})
		return err == nil && run.Status == sheaf.RunSucceeded, err
	})
	if err := ann.Delete(t.Context(), "r"); err != nil {
		t.Fatal(err)
	}
	var got []string
	for x, err := range ann.Events(t.Context(), api.EventOptions{After: new(uint64), Topics: []sheaf.Topic{sheaf.TopicRun}}) {
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range x.Events {
			got = append(got, fmt.Sprintf("%s %s by %q", e.Type, e.Status, e.By))
		}
		if len(got) > 0 && strings.HasPrefix(got[len(got)-1], "RunDeleted") {
			break
		}
	}
	if first, last := got[0], got[len(got)-1]; first != `RunRegistered pending by "ann"` || last != `RunDeleted succeeded by "ann"` {
		t.Errorf("got events %q, want the first and the last by ann", got)
	}
	for _, e := range got[1 : len(got)-1] {
		if !strings.HasSuffix(e, `by ""`) {
			t.Errorf("got %s, want no requester", e)
		}
	}
}
