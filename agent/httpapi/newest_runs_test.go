package httpapi_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestNewestRuns: IDs say nothing about age, so a list by ID hides the run that somebody has just submitted.
func TestNewestRuns(t *testing.T) {
	s := startAgent(t)
	for i, id := range []string{"b", "c", "a"} {
		s.runMockJob(id, 100*i+1)
	}
	next, ids := "", ""
	for range 3 {
		code, h, body := s.call("GET", "/v1/jobs?newest=true&per_page=1&next_token="+next, "")
		var page []sheaf.RunStub
		if err := json.Unmarshal([]byte(body), &page); err != nil || code != 200 || len(page) != 1 {
			t.Fatalf("got %d %s, want one run", code, body)
		}
		next, ids = h.Get("X-Sheaf-NextToken"), ids+string(page[0].ID)
	}
	if ids != "acb" || next != "" {
		t.Errorf("got runs %q and next token %q, want acb and none", ids, next)
	}
	for path, want := range map[string]string{
		"/v1/jobs?newest=true&prefix=x":                       `[]`,
		"/v1/jobs/totals":                                     `{"total":3,"status":{"succeeded":3},"last_day":{"succeeded":3}}`,
		"/v1/jobs/totals?filter=partitions.total%20%3E%20100": `{"total":2,"status":{"succeeded":2},"last_day":{"succeeded":2}}`,
		"/v1/jobs?newest=true&status=unfinished":              `[]`,
		"/v1/jobs?status=failed":                              `[]`,
		"/v1/jobs?ids=gone,a&prefix=b":                        `[]`,
		"/v1/jobs/totals?prefix=b&status=succeeded":           `{"total":1,"status":{"succeeded":1},"last_day":{"succeeded":1}}`,
		"/v1/job/b/grid?by=bytes":                             `0`,
		"/v1/job/b/grid":                                      `3`,
		"/v1/job/a/grid?packed=true":                          "3\xc9\x01",
		"/v1/job/a/grid?packed=true&by=attempts":              "1\xc9\x01",
	} {
		if code, _, body := s.call("GET", path, ""); code != 200 || body != want && body != want+"\n" {
			t.Errorf("GET %s: got %d %q, want %q", path, code, body, want)
		}
	}
	if _, _, body := s.call("GET", "/v1/jobs?ids=c,gone,a,c", ""); strings.Count(body, `"id":`) != 2 || strings.Contains(body, `"id":"b"`) {
		t.Errorf("the runs a and c: got %s, want only these two", body)
	}
	if code, _, body := s.call("GET", "/v1/jobs?newest=true&next_token=azphLTE", ""); code != 400 {
		t.Errorf("the token of another list: got %d %s, want 400", code, body)
	}
}

// TestActiveRunsFirst: finished runs pushed the ones that need a look off the first page.
func TestActiveRunsFirst(t *testing.T) {
	s := startAgent(t)
	for _, body := range []string{
		`{"id":"sleeps","job":{"name":"s","count":1,"task":{"name":"t","driver":"exec","config":{"command":"sleep","args":["600"]}}}}`,
		`{"id":"held","hold":true,"job":` + mockJob("Resize-Photos", 1) + `}`,
	} {
		if code, _, reply := s.call("PUT", "/v1/jobs", body); code != 200 {
			t.Fatalf("submit: got %d %s, want 200", code, reply)
		}
	}
	s.runMockJob("older", 1)
	s.runMockJob("newer", 1)
	var got []string
	for next := ""; next != "" || got == nil; {
		code, h, body := s.call("GET", "/v1/jobs?active_first=true&per_page=1&next_token="+next, "")
		var page []sheaf.RunStub
		if err := json.Unmarshal([]byte(body), &page); err != nil || code != 200 || len(page) != 1 {
			t.Fatalf("got %d %s, want one run", code, body)
		}
		if page[0].Held != strings.Contains(page[0].Stuck, "it is held") {
			t.Errorf("got %s, want the reason only for the held run", body)
		}
		next, got = h.Get("X-Sheaf-NextToken"), append(got, string(page[0].ID))
	}
	if _, _, body := s.call("GET", "/v1/job/held/summary", ""); !strings.Contains(body, `"stuck":"it is held`) {
		t.Errorf("got the summary %s, want the same reason as in the list", body)
	}
	if want := "sleeps held newer older"; strings.Join(got, " ") != want {
		t.Errorf("got %v, want %s", got, want)
	}
	for path, want := range map[string]string{
		"/v1/jobs/totals?search=ze-ph": `{"total":1,`, "/v1/jobs?search=EWE": `[{"id":"newer"`, "/v1/jobs?newest=true&search=x": `[]`,
		"/v1/node/dev/work": `{"runs":[{"run":{"id":"sleeps"`, "/v1/job/held/jobspec": `job "Resize-Photos" {`,
	} {
		if code, _, body := s.call("GET", path, ""); code != 200 || !strings.HasPrefix(body, want) {
			t.Errorf("GET %s: got %d %s, want %s…", path, code, body, want)
		}
	}
}
