package kube

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// newTestWorkers returns workers whose leader responds to every request with the status of a pool.
func newTestWorkers(t *testing.T, pool sheaf.PoolStatus, cluster fakeAPI) *workers {
	leader := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(pool) }))
	t.Cleanup(leader.Close)
	w := newWorkers(cluster.template())
	var err error
	if w.Client, err = api.New(api.Config{Address: leader.URL}); err != nil {
		t.Fatal(err)
	}
	w.gateway, w.pool = &ownPod{}, pool
	return w
}

// TestBatchesGrow: the lists between batches of ten transferred 50,000 pods to start 1,000.
func TestBatchesGrow(t *testing.T) {
	const count = 300
	pool := sheaf.PoolStatus{Pool: sheaf.Pool{Max: count, Launcher: &sheaf.PoolLauncher{Kind: sheaf.LauncherKubernetes}},
		Shapes: []sheaf.ShapeDemand{{Desired: count}}}
	var pods list
	listed := 0
	w := newTestWorkers(t, pool, func(w http.ResponseWriter, r *http.Request, body object) {
		if r.Method == http.MethodPost {
			pods = append(pods, pick(body, "metadata"))
			return
		}
		listed += len(pods)
		_ = json.NewEncoder(w).Encode(object{"items": pods})
	})
	setup := &shapeSetup{id: shapeID(pool, pool.Shapes[0]), done: make(chan struct{})}
	close(setup.done)
	w.shapes[setup.id] = &shapeState{setup: setup}
	for i := 0; len(pods) < count && i < count; i++ {
		w.reconcile(t.Context())
	}
	if len(pods) != count || listed > 2*count {
		t.Errorf("got %d pods after lists of %d, want %d after at most %d", len(pods), listed, count, 2*count)
	}
}
