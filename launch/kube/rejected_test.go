package kube

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

var rejected = object{"phase": "Failed", "reason": "OutOfcpu", "message": "Pod was rejected"}

// TestRejectedProbe: one probe that its node rejected ended the command.
func TestRejectedProbe(t *testing.T) {
	for rejections, want := range map[int]string{maxFailures - 1: "<nil>", maxFailures: "OutOfcpu"} {
		synctest.Test(t, func(t *testing.T) {
			probes := 0
			_, err := probeAPI(func(string) object {
				if probes++; probes <= rejections {
					return rejected
				}
				return pulled("sha256:1")
			}).template().resolveImage(t.Context(), "tools:1", "")
			if !strings.Contains(fmt.Sprint(err), want) || probes != maxFailures {
				t.Errorf("got %v after %d probes, want %s after %d", err, probes, want, maxFailures)
			}
		})
	}
}

// TestRejectedWorker: so did the first worker.
func TestRejectedWorker(t *testing.T) {
	crashed := object{"phase": "Failed", "reason": "Evicted",
		"initContainerStatuses": list{object{"name": fetchContainer, "state": object{"terminated": object{"reason": "Error"}}}}}
	for wantPods, status := range map[int]object{maxFailures: rejected, 1: crashed} {
		w, s := newTestWorkers(t, sheaf.PoolStatus{}, func(http.ResponseWriter, *http.Request, object) {}), &shapeState{}
		w.shapes[""] = s
		pods := 0
		for ; s.verdict == nil && pods < 10; pods++ {
			var p podStatus
			text, _ := json.Marshal(object{"metadata": object{"name": fmt.Sprint(pods)}, "status": status})
			if err := json.Unmarshal(text, &p); err != nil {
				t.Fatal(err)
			}
			w.handleEnd(t.Context(), p)
			s.notBefore = time.Time{}
		}
		if pods != wantPods {
			t.Errorf("%v: got a verdict after %d pods, want %d", status, pods, wantPods)
		}
	}
}
