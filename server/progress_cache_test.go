package server

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// TestProgressCache: the result of a slow computation is cached for a limited time, and only while the run's state is the
// same. The result of a fast computation is not cached.
func TestProgressCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cache progressCache
		computed := 0
		cost := 10 * time.Millisecond
		get := func(version runVersion) {
			cache.get("r", version, func() Progress {
				computed++
				time.Sleep(cost)
				return Progress{}
			})
		}
		expect := func(name string, want int) {
			t.Helper()
			if computed != want {
				t.Errorf("%s: got %d computations, want %d", name, computed, want)
			}
		}
		running := runVersion{status: sheaf.RunRunning}
		get(running)
		get(running)
		expect("second request", 1)
		paused := running
		paused.paused = true
		get(paused)
		expect("paused in between", 2)
		time.Sleep(ttlFactor * cost)
		get(paused)
		expect("later", 3)
		cost = 10 * time.Second
		time.Sleep(maxTTL)
		get(paused)
		time.Sleep(maxTTL)
		get(paused)
		expect("much later", 5)
		cost = minCostToCache / 2
		time.Sleep(maxTTL)
		get(paused)
		get(paused)
		expect("cheap computation", 7)
	})
}
