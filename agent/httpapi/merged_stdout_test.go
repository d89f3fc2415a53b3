package httpapi_test

import (
	"net/http"
	"strings"
	"testing"
)

func TestStdoutAndResultsCSV(t *testing.T) {
	s := startWithRedNamespace(t)
	// The second row fails, and the third prints a log of several pieces.
	const job = `{"name":"j","namespace":"red","retry":{"attempts":1},"split":{"sweep":[{"name":"n","values":["1","0","300000"]}]},
		"task":{"name":"t","driver":"exec","config":{"command":"sh","args":["-c","seq $0; echo =$0; test $0 != 0","${row.n}"]}}}`
	s.eventually(t, "PUT", "/v1/jobs", `{"id":"held","hold":true,"job":`+job+`}`, `"created"`)
	s.eventually(t, "PUT", "/v1/jobs", `{"id":"done","job":`+job+`}`, `"created"`)
	s.eventually(t, "GET", "/v1/job/done?namespace=red", "", `"status":"failed"`)

	_, got := s.callFully("GET", "/v1/job/done/stdout?namespace=red", "", firstSecret)
	lines := strings.Count(got, "\n")
	if !strings.HasPrefix(got, "1\n=1\n=0\n1\n2\n") || !strings.HasSuffix(got, "\n300000\n=300000\n") || lines != 300004 {
		t.Errorf("got %d lines that begin with %.40q, want those of all partitions in order", lines, got)
	}
	want := "n,status,exit_code,last_line\n1,succeeded,0,'=1\n0,failed,1,'=0\n300000,succeeded,0,'=300000\n"
	if _, got := s.callFully("GET", "/v1/job/done/results.csv?namespace=red", "", firstSecret); got != want {
		t.Errorf("got %q, want %q", got, want)
	}

	const metrics = `{"name":"j","namespace":"red","split":{"sweep":[{"name":"n","values":["text","{\"n\":7,\"status\":NaN}"]}]},
		"task":{"name":"t","driver":"exec","config":{"command":"echo","args":["${row.n}"]}}}`
	s.eventually(t, "PUT", "/v1/jobs", `{"id":"metrics","job":`+metrics+`}`, `"created"`)
	s.eventually(t, "GET", "/v1/job/metrics?namespace=red", "", `"status":"succeeded"`)
	want = "n,status,exit_code,result_n,result_status,last_line\ntext,succeeded,0,,,text\n" +
		`"{""n"":7,""status"":NaN}",succeeded,0,7,NaN,` + "\n"
	if _, got := s.callFully("GET", "/v1/job/metrics/results.csv?namespace=red", "", firstSecret); got != want {
		t.Errorf("got %q, want %q", got, want)
	}

	watcher := s.grant("watcher", `namespace "red" { capabilities = ["read-jobs", "submit-jobs"] }`)
	for _, file := range []string{"stdout", "results.csv"} {
		if status, got := s.callFully("GET", "/v1/job/held/"+file+"?namespace=red", "", firstSecret); status != http.StatusConflict {
			t.Errorf("%s of an unfinished run: got %d %s, want 409", file, status, got)
		}
		if status, got := s.callFully("GET", "/v1/job/done/"+file+"?namespace=red", "", watcher); status != http.StatusForbidden {
			t.Errorf("%s without read-outputs: got %d %.200s, want 403", file, status, got)
		}
	}
}
