package httpapi_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/agent/httpapi"
	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/acl"
)

// printedText is what the tasks of these tests print. Their jobs have it only in two pieces.
const printedText = "patient-4711-1"

const failingTask = `{"name":"t","driver":"mock","config":{"exit_code":1,"stderr":"patient-4711-${attempt}"}}`

// startWithRedNamespace returns an agent with ACLs and the namespace red.
func startWithRedNamespace(t *testing.T) *testAgent {
	s := startAgentWithACLs(t)
	if _, err := s.clientFor(firstSecret).BootstrapACL(t.Context(), firstSecret); err != nil {
		t.Fatal(err)
	}
	if err := s.clientFor(firstSecret).PutNamespace(t.Context(), "red", api.NamespaceRequest{}); err != nil {
		t.Fatal(err)
	}
	return s
}

// callFully sends a request and returns the status and the whole body of its response.
func (s *testAgent) callFully(method, path, body, secret string) (int, string) {
	s.t.Helper()
	agentCopy := *s
	agentCopy.http = &http.Client{Transport: tokenTransport{s.http.Transport, secret}}
	status, _, text := agentCopy.call(method, path, body)
	return status, text
}

type tokenTransport struct {
	next   http.RoundTripper
	secret string
}

func (w tokenTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r.Header.Set(api.HeaderToken, w.secret)
	return w.next.RoundTrip(r)
}

// eventually repeats a request of the management token until its response contains want.
func (s *testAgent) eventually(t *testing.T, method, path, body, want string) {
	t.Helper()
	await(t, method+" "+path+" returns "+want, func() (bool, any) {
		status, got := s.callFully(method, path, body, firstSecret)
		if status == http.StatusBadRequest {
			t.Fatalf("%s %s: got %s, want no 400", method, path, got)
		}
		return strings.Contains(got, want), got
	})
}

// The logs needed read-outputs, but six other routes quoted them.
func TestNoRouteQuotesTasksWithoutReadOutputs(t *testing.T) {
	jobs := map[string]string{
		"partition": `"count":1,"retry":{"attempts":1},"task":` + failingTask,
		"stopped":   `"count":3,"retry":{"attempts":1},"failure":{"stop_after":0},"task":` + failingTask,
		"reduce": `"count":1,"retry":{"attempts":1},"task":{"name":"t","driver":"mock"},"outputs":[{"name":"o","path":"/o"}],` +
			`"reduce":{"name":"r","task":` + failingTask + `,"outputs":[{"name":"p","path":"/p"}]}`,
		"after": `"count":1,"after":["first"],"task":{"name":"t","driver":"mock"}`,
	}
	for name, settings := range jobs {
		t.Run(name, func(t *testing.T) {
			s := startWithRedNamespace(t)
			job := func(name, settings string) string {
				return fmt.Sprintf(`{"name":%q,"namespace":"red",%s}`, name, settings)
			}
			s.eventually(t, "PUT", "/v1/jobs", `{"id":"first","job":`+job("first", jobs["partition"])+`}`, `"created"`)
			s.eventually(t, "PUT", "/v1/standing", `{"job":`+job("nope", settings+`,"periodic":{"cron":"@yearly"}`)+`}`, `"version"`)
			s.eventually(t, "POST", "/v1/standing/nope/start?namespace=red", `{"id":"hidden-1"}`, `"created"`)
			s.eventually(t, "GET", "/v1/job/hidden-1?namespace=red", "", `"status":"failed"`)
			_, full := s.callFully("GET", "/v1/job/hidden-1?namespace=red", "", firstSecret)
			if !strings.Contains(full, printedText) {
				t.Fatalf("with read-outputs: got %s, want a quote of stderr", full)
			}

			watcher := s.grant("watcher", `namespace "red" { capabilities = ["read-jobs", "submit-jobs"] }
node { policy = "read" }
agent { policy = "read" }`)
			for _, row := range httpapi.Table() {
				destructive := row.Method == http.MethodDelete || strings.HasSuffix(row.Path, "/retry")
				if destructive || row.Capability == acl.Anyone || row.Path == "/v1/agent/monitor" {
					continue
				}
				if _, body := s.send(row, "red", watcher); strings.Contains(body, printedText) {
					t.Errorf("%s %s: got %s, want no text of a task", row.Method, row.Path, body)
				}
			}
			for _, r := range [][3]string{
				{"GET", "/v1/job/hidden-1/explain?namespace=red&partition=0", ""},
				{"GET", "/v1/jobs?namespace=*&newest=true", ""},
				{"GET", "/v1/jobs?namespace=red&ids=hidden-1", ""},
				{"PUT", "/v1/jobs", `{"id":"first","job":` + job("first", jobs["partition"]) + `}`},
				{"POST", "/v1/standing/nope/start?namespace=red", `{"id":"hidden-1"}`},
				{"POST", "/v1/job/hidden-1/retry?namespace=red", `{"lost":true}`},
			} {
				if _, body := s.callFully(r[0], r[1], r[2], watcher); strings.Contains(body, printedText) {
					t.Errorf("%s %s: got %s, want no text of a task", r[0], r[1], body)
				}
			}
			// Filters are cached, and would confirm a guess.
			run, _, _ := s.clientFor(firstSecret).Run(t.Context(), "hidden-1", api.Read{Params: url.Values{"namespace": {"red"}}})
			guess := "/v1/jobs?namespace=red&newest=true&filter=" + url.QueryEscape(fmt.Sprintf("error == %q", run.Error))
			s.eventually(t, "GET", guess, "", "hidden-1")
			if _, body := s.callFully("GET", guess, "", watcher); strings.Contains(body, "hidden-1") {
				t.Errorf("a filter on the error: got %s, want no run", body)
			}
			if name == "after" { // its retry names the run that it comes after
				if _, body := s.callFully("POST", "/v1/job/hidden-1/retry?namespace=red", `{"failed":true}`,
					watcher); strings.Contains(body,
					printedText) {
					t.Errorf("a retry: got %s, want no text of a task", body)
				}
			}
		})
	}
}

// A parameter could turn a source into the result of another run after the permission was checked.
func TestResultsAreCheckedAfterSubstitution(t *testing.T) {
	s := startWithRedNamespace(t)
	submitter := s.grant("submitter", `namespace "red" { capabilities = ["read-jobs", "submit-jobs", "preview-files"] }`)
	job := func(parameter, more string) string {
		return `{"name":"j","namespace":"red","count":1,"templated":true,"parameters":[{"name":"run",` + parameter + `}],` +
			`"inputs":[{"name":"in","source":"${param.run}://first/o","mount":"/in"}],"task":{"name":"t","driver":"mock"}` + more + `}`
	}
	const yearly = `,"periodic":{"cron":"@yearly"}`
	s.eventually(t, "PUT", "/v1/standing", `{"job":`+job(`"default":"s3"`, yearly)+`}`, `"version"`)
	for _, r := range [][3]string{
		{"PUT", "/v1/jobs", `{"job":` + job(`"value":"job"`, "") + `}`},
		{"POST", "/v1/inputs/preview", `{"job":` + job(`"value":"job"`, "") + `}`},
		{"PUT", "/v1/standing", `{"job":` + job(`"default":"job"`, yearly) + `}`},
		{"POST", "/v1/standing/j/start?namespace=red", `{"params":{"run":"job"}}`},
	} {
		if status, body := s.callFully(r[0], r[1], r[2], submitter); status != http.StatusForbidden ||
			!strings.Contains(body, "read-outputs") {
			t.Errorf("%s %s: got %d %s, want 403 for read-outputs", r[0], r[1], status, body)
		}
	}
}

// ?prefix= was compared with the namespace of a standing job.
func TestPrefixOfStandingJobs(t *testing.T) {
	s := startWithRedNamespace(t)
	const job = `{"job":{"name":"nightly","task":{"name":"t","driver":"mock"},"periodic":{"cron":"@yearly"}}}`
	s.eventually(t, "PUT", "/v1/standing?namespace=red", job, `"namespace":"red"`)
	s.eventually(t, "GET", "/v1/standing?namespace=red&prefix=night", "", `"nightly"`)
}

// ?namespace= was accepted and ignored wherever the job is in the body.
func TestNamespaceParameterAppliesToTheJob(t *testing.T) {
	s := startWithRedNamespace(t)
	token := s.grant("red", `namespace "red" { policy = "write" }`)
	const job = `{"name":"j","count":1,"task":{"name":"t","driver":"mock"}`
	s.eventually(t, "PUT", "/v1/standing?namespace=red", `{"job":`+job+`,"periodic":{"cron":"@yearly"}}}`, `"namespace":"red"`)
	for _, r := range [][3]string{
		{"PUT", "/v1/jobs", `{"job":` + job + `}}`},
		{"POST", "/v1/jobs/plan", job + `}`},
		{"POST", "/v1/inputs/preview", `{"job":` + job + `}}`},
	} {
		if status, body := s.callFully(r[0], r[1]+"?namespace=red", r[2], token); status == http.StatusForbidden {
			t.Errorf("%s %s: got %s, want the request to be in red", r[0], r[1], body)
		}
		if status, body := s.callFully(r[0], r[1], r[2], token); status != http.StatusForbidden {
			t.Errorf("%s %s in the default namespace: got %d %s, want 403", r[0], r[1], status, body)
		}
	}
}
