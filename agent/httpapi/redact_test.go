package httpapi_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
)

// TestValuesOfVariables: only those who could submit a job see the values of its variables, or can test a guess.
func TestValuesOfVariables(t *testing.T) {
	const (
		settings = `"count":1,"reuse":true,"outputs":[{"name":"o","path":"/o"}],` +
			`"task":{"name":"t","driver":"mock","env":{"DB_PASS":"hunter2","SHEAF_VALUE_1":"${partition.index}"}},` +
			`"reduce":{"name":"r","task":{"name":"t","driver":"mock","env":{"DB_URL":"hunter3"}},"outputs":[{"name":"p","path":"/p"}]}`
		job = `{"name":"j","constraints":[{"attribute":"${node.class}","operator":"=","value":"x"}],` + settings + `}`
	)
	s := startWithRedNamespace(t)
	s.eventually(t, "PUT", "/v1/standing", `{"job":{"name":"s","on_request":true,`+settings+`}}`, `"version"`)
	const reads = `namespace "default" { capabilities = ["read-jobs", "read-outputs", "preview-files"] }`
	reader := s.grant("reader", reads+"\n"+`namespace "red" { policy = "write" }`)
	submitter := s.grant("submitter", `namespace "default" { policy = "write" }`)
	if status, got := s.callFully("PUT", "/v1/jobs", `{"id":"first","job":`+job+`}`, submitter); status != http.StatusOK {
		t.Fatalf("submit: got %d %s, want 200", status, got)
	}

	for _, path := range []string{"/v1/job/first", "/v1/job/first/jobspec", "/v1/standing/s"} {
		_, got := s.callFully("GET", path, "", reader)
		if strings.Contains(got, "hunter") || !strings.Contains(got, "DB_PASS") || !strings.Contains(got, "DB_URL") ||
			!strings.Contains(got, "${partition.index}") {
			t.Errorf("%s for a reader: got %s, want the names and the script's reference, but no values", path, got)
		}
		if _, got := s.callFully("GET", path, "", submitter); strings.Count(got, "hunter") != 2 {
			t.Errorf("%s for a submitter: got %s, want both values", path, got)
		}
	}
	for _, path := range []string{"/v1/jobs", "/v1/standing", "/v1/job/first/summary", "/v1/job/first/explain",
		"/v1/job/first/provenance?path=stdout", "/v1/jobs?filter=" + url.QueryEscape(`job.task.env.DB_PASS != ""`)} {
		if _, got := s.callFully("GET", path, "", reader); strings.Contains(got, "hunter") {
			t.Errorf("%s: got %s, want no values", path, got)
		}
	}
	for secret, want := range map[string]bool{reader: false, submitter: true} {
		if _, got := s.callFully("POST", "/v1/jobs/plan", job, secret); strings.Contains(got, `"first"`) != want {
			t.Errorf("plan of an equal job: got %s, want the equal run: %t", got, want)
		}
	}
	if _, got := s.callFully("POST", "/v1/inputs/preview", `{"diff":true,"job":`+job+`}`, reader); !strings.Contains(got, "submit-jobs") {
		t.Errorf("diff: got %s, want that it needs submit-jobs", got)
	}
}

func TestCheckoutAndProvenanceHideOnlyWhatIsPrivate(t *testing.T) {
	s := startWithRedNamespace(t)
	reader := s.grant("reader", `namespace "default" { policy = "read" }`)
	for _, c := range []struct {
		id, query, variable string
		isPrivate           bool
	}{{"plain", "", "SHEAF_VALUE_1", false}, {"signed", "?sig=abc123", "SHEAF_VALUE_1", true}, {"variable", "", "A", true}} {
		id, text := c.id, "https://files.invalid/a.csv"+c.query
		s.eventually(t, "PUT", "/v1/jobs", fmt.Sprintf(`{"id":%q,"job":{"name":"j","count":1,`+
			`"task":{"name":"t","driver":"mock","config":{"stdout":%q},"env":{%q:"${attempt}"}}}}`, id, text, c.variable), `"run"`)
		s.eventually(t, "GET", "/v1/job/"+id+"/summary", "", `"status":"succeeded"`)
		_, got := s.callFully("GET", "/v1/partition/"+id+"/0/checkout", "", reader)
		if strings.Contains(got, "submit-jobs") != c.isPrivate {
			t.Errorf("checkout of %s: got %s, want that it needs submit-jobs: %t", id, got, c.isPrivate)
		}
		_, got = s.callFully("GET", "/v1/job/"+id+"/provenance?path=stdout", "", reader)
		if !strings.Contains(got, "a.csv") || strings.Contains(got, "abc123") {
			t.Errorf("provenance of %s: got %s, want the URL without a query", id, got)
		}
	}
}
