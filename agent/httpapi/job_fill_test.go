package httpapi_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/acl"
)

// storedJob submits a job on hold, and returns the description of its run.
func (s *testAgent) storedJob(id, job, secret string) string {
	s.t.Helper()
	request := fmt.Sprintf(`{"id":%q,"hold":true,"job":%s}`, id, job)
	if status, body := s.callFully("PUT", "/v1/jobs", request, secret); status != http.StatusOK {
		s.t.Fatalf("submit %s: got %d %s, want 200", id, status, body)
	}
	_, body := s.callFully("GET", "/v1/job/"+id, "", secret)
	return body
}

// TestSubmissionDefaults: the new defaults are filled in, unless the job states otherwise.
func TestSubmissionDefaults(t *testing.T) {
	const job = `{"name":"j","inputs":[{"name":"in","source":"file:///data","mount":"/in"}],"split":{"glob":"/in/*.txt"%s},
		"task":{"name":"t","driver":"exec","config":{"command":"true"}%s}}`
	plain, stated := fmt.Sprintf(job, "", ""), fmt.Sprintf(job, `,"skip_hidden":false`, `,"await_background":false`)
	s := startAgent(t)
	for _, c := range []struct{ id, job, want string }{
		{"plain", plain, "skip_dotfiles await_briefly"},
		{"stated", stated, "skip_hidden await_background"},
	} {
		s.storedJob(c.id, c.job, "")
		stored := s.storedJob(c.id, c.job, "") // a repeated request yields the same run
		var got []string
		for _, field := range []string{"skip_dotfiles", "await_briefly", "skip_hidden", "await_background", "administrator"} {
			if strings.Contains(stored, `"`+field+`":`) {
				got = append(got, field)
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got the fields %q, want %q", c.id, got, c.want)
		}
	}
}

// TestAdministratorFollowsFromToken: what the job itself claims does not count.
func TestAdministratorFollowsFromToken(t *testing.T) {
	s := startWithRedNamespace(t)
	user := s.grant("user", fmt.Sprintf(`namespace "*" { capabilities = [%q, %q] }`, acl.SubmitJobs, acl.ReadJobs))
	for i, c := range []struct {
		secret       string
		claims, want bool
	}{{firstSecret, false, true}, {user, false, false}, {user, true, false}} {
		job := fmt.Sprintf(`{"name":"j","count":1,"administrator":%t,"task":{"name":"t","driver":"mock"}}`, c.claims)
		if got := s.storedJob(fmt.Sprint("run", i), job, c.secret); strings.Contains(got, `"administrator":true`) != c.want {
			t.Errorf("case %d: got %s, want administrator %t", i, got, c.want)
		}
	}
}

// TestSignedURLs: only those who could submit a job see the queries of its URLs.
func TestSignedURLs(t *testing.T) {
	const url = "https://files.invalid/a.csv?"
	s := startWithRedNamespace(t)
	const job = `{"name":"j","count":1,"task":{"name":"t","driver":"mock","config":{"stdout":"` + url + `expires=1&sig=abc123"}}}`
	s.storedJob("signed", job, firstSecret)
	reads := fmt.Sprintf(`namespace "default" { capabilities = [%q] }`, acl.ReadJobs)
	submits := func(namespace string) string {
		return fmt.Sprintf(`namespace %q { capabilities = [%q, %q] }`, namespace, acl.ReadJobs, acl.SubmitJobs)
	}
	for _, c := range []struct {
		name, secret string
		seesQuery    bool
	}{
		{"management", firstSecret, true},
		{"submitter", s.grant("submitter", submits("default")), true},
		{"reader", s.grant("reader", reads), false},
		{"submitter elsewhere", s.grant("elsewhere", reads+"\n"+submits("red")), false},
	} {
		_, got := s.callFully("GET", "/v1/job/signed", "", c.secret)
		if !json.Valid([]byte(got)) || !strings.Contains(got, url) || strings.Contains(got, "abc123") != c.seesQuery {
			t.Errorf("%s: got %s, want the URL, and its query: %t", c.name, got, c.seesQuery)
		}
	}
}
