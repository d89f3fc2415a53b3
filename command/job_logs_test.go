package command

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// TestLogResumesAfterFailover: a followed log continues where it broke, without a missing or repeated line.
func TestLogResumesAfterFailover(t *testing.T) {
	const log = "one\ntwo\nthree\nfour\n"
	var logs atomic.Int32
	agent := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case strings.HasSuffix(r.URL.Path, "/summary"):
			_, _ = io.WriteString(w, `{"id":"r","status":"succeeded","partitions":{"total":1,"succeeded":1}}`)
		case strings.HasSuffix(r.URL.Path, "/partitions"):
			_, _ = io.WriteString(w, `[{"index":0,"attempt":1,"node":"n","state":"succeeded"}]`)
		case strings.HasSuffix(r.URL.Path, "/logs"):
			switch logs.Add(1) {
			case 1: // dies in the middle of the third line
				_, _ = io.WriteString(w, log[:10])
				_ = http.NewResponseController(w).Flush()
				panic(http.ErrAbortHandler)
			default:
				offset, _ := strconv.Atoi(r.URL.Query().Get("offset"))
				_, _ = io.WriteString(w, log[offset:])
			}
		default:
			t.Errorf("unexpected request %s", r.URL)
		}
	}
	one, two := httptest.NewServer(http.HandlerFunc(agent)), httptest.NewServer(http.HandlerFunc(agent))
	defer one.Close()
	defer two.Close()
	t.Setenv("SHEAF_TOKEN", "none")
	out, _, err := execute(t, "job", "logs", "-f", "-address", one.URL+","+two.URL, "r")
	if err != nil || out != "0@n| one\n0@n| two\n0@n| three\n0@n| four\n" {
		t.Errorf("got %q, %v, want each line once", out, err)
	}
}

// TestLogsOfManyPartitions: each partition that had printed nothing cost a request, so the logs of 10,000 partitions took
// minutes. The order stays, and so do the last lines that -tail selects.
func TestLogsOfManyPartitions(t *testing.T) {
	const partitions, long = 500, 250 // the log of one is not in its record
	var requests atomic.Int32
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		w.Header().Set("Content-Type", "application/json")
		switch {
		case strings.HasSuffix(r.URL.Path, "/summary"):
			_, _ = io.WriteString(w, `{"id":"r","status":"succeeded"}`)
		case strings.HasSuffix(r.URL.Path, "/partitions"):
			var all []string
			for i := range partitions {
				all = append(all, fmt.Sprintf(`{"index":%d,"attempt":1,"node":"n","state":"succeeded"}`, i))
			}
			_, _ = io.WriteString(w, "["+strings.Join(all, ",")+"]")
		case strings.HasSuffix(r.URL.Path, "/records"):
			ranges, err := sheaf.ParseRanges(r.URL.Query().Get("partitions"))
			if err != nil {
				t.Error(err)
			}
			for _, span := range ranges {
				for i := span.First; i <= span.Last; i++ {
					text := ""
					if i%100 == 7 {
						text = fmt.Sprintf("a %d\nb\n\nlast %d", i, i)
					}
					_ = json.NewEncoder(w).
						Encode(api.Record{Partition: i, Attempt: 1, Stdout: []byte(text), Stderr: []byte("no"), More: i == long})
				}
			}
		case strings.HasSuffix(r.URL.Path, "/logs"):
			if r.URL.Query().Get("partition") == strconv.Itoa(long) {
				_, _ = io.WriteString(w, "long\n")
			}
		}
	}))
	defer agent.Close()
	t.Setenv("SHEAF_TOKEN", "none")
	for _, c := range []struct{ args, want string }{
		{"", "7@n| a 7\n7@n| b\n7@n| \n7@n| last 7\n107@n| a 107\n107@n| b\n107@n| \n107@n| last 107\n207@n| a 207\n207@n| b\n" +
			"207@n| \n207@n| last 207\n" +
			"250@n| long\n307@n| a 307\n307@n| b\n307@n| \n307@n| last 307\n407@n| a 407\n407@n| b\n407@n| \n407@n| last 407\n"},
		{"-tail=1", "7@n| last 7\n107@n| last 107\n207@n| last 207\n250@n| long\n307@n| last 307\n407@n| last 407\n"},
	} {
		requests.Store(0)
		out, _, err := execute(t, append([]string{"job", "logs", "-address", agent.URL, "r"}, strings.Fields(c.args)...)...)
		if err != nil || out != c.want {
			t.Errorf("%s: got %q, %v, want %q", c.args, out, err, c.want)
		}
		if n := requests.Load(); n > 10 {
			t.Errorf("got %d requests, want at most 10", n)
		}
	}
}
