package server

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// TestProgressCache: the answer of a slow calculation is cached for a limited time, and only while the run's state is the
// same. The answer of a fast calculation is not cached.
func TestProgressCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var told progressCache
		found := 0
		takes := 10 * time.Millisecond
		request := func(version runVersion) {
			told.get("r", version, func() Progress {
				found++
				time.Sleep(takes)
				return Progress{}
			})
		}
		expect := func(name string, want int) {
			t.Helper()
			if found != want {
				t.Errorf("%s: found %d times, want %d", name, found, want)
			}
		}
		running := runVersion{status: sheaf.RunRunning}
		request(running)
		request(running)
		expect("asked twice", 1)
		held := running
		held.paused = true
		request(held)
		expect("held in between", 2)
		time.Sleep(ttlFactor * takes)
		request(held)
		expect("later", 3)
		takes = 10 * time.Second
		time.Sleep(maxTTL)
		request(held)
		time.Sleep(maxTTL)
		request(held)
		expect("much later", 5)
		takes = minCostToCache / 2
		time.Sleep(maxTTL)
		request(held)
		request(held)
		expect("quickly found", 7)
	})
}
