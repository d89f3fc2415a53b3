package kube

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sheaf-run/agent/internal/wait"
)

// TestRelayDeadline: after the user's login had expired, the deadline of the relay's Job deleted all pods.
func TestRelayDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		deadlines := make(chan any, 100)
		r := &relayJob{agentSent: make(chan struct{}, 1), session: fakeAPI(func(_ http.ResponseWriter, _ *http.Request, body object) {
			deadlines <- body["spec"].(object)["activeDeadlineSeconds"]
		}).template().session}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go r.extendLease(ctx)
		if got, want := <-deadlines, (relayLease + relayLease/3).Seconds(); got != want {
			t.Errorf("got the deadline %v without the agent, want %v", got, want)
		}
		began := time.Now()
		r.hasAgent.Store(true)
		wait.Notify(r.agentSent)
		if got := <-deadlines; got != nil || time.Since(began) > 0 {
			t.Errorf("got the deadline %v after %v, want none immediately", got, time.Since(began))
		}
		if time.Sleep(time.Hour); len(deadlines) > 0 {
			t.Errorf("got the deadline %v again, want none", <-deadlines)
		}
	})
}
