package standing

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// TestNotifications: the receiver of a job's notifications rejects them, and the agent is killed. After both work again, the
// receiver learns of each end once or more, with the same ID, and neither the status nor the request shows anything secret.
func TestNotifications(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	ids, rejected, healthy := map[string]map[string]bool{}, 0, false // IDs by event and run
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		var n sheaf.Notification
		if err := json.Unmarshal(b, &n); err != nil || strings.Contains(string(b), "printed by the task") ||
			r.Header.Get("Webhook-Signature") == "" {
			t.Errorf("got %v, %v and body %s, want a signed notification without the task's output", err, r.Header, b)
		}
		mu.Lock()
		defer mu.Unlock()
		key := n.Event + " " + string(n.Run)
		if ids[key] == nil {
			ids[key] = map[string]bool{}
		}
		ids[key][n.ID] = true
		if !healthy {
			rejected++
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		ids[key]["taken"] = true
	}))
	defer receiver.Close()
	a := harness.StartDev(t)
	store := func(name, value string) {
		harness.Command{Env: a.Env(), Stdin: value}.MustRun(t, "secret", "put", name)
	}
	const path = "/T0/very-secret"
	file := func(task string) string {
		return jobspec(t, `
job "notify" {
  keep = 1
  task "t" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "`+task+`"]
    }
  }
  retry {
    attempts = 1
  }
  notify {
    url_secret = "hook"
    key_secret = "key"
    on         = ["failed", "recovered"]
  }
}`)
	}
	bad, valid := file("echo printed by the task >&2; exit 1"), file("true")
	if r := a.Run("job", "run", "-detach", bad); r.Code == 0 || !strings.Contains(r.Stderr, `"hook"`) {
		t.Errorf("missing secret: got %+v, want the job rejected", r)
	}
	store("hook", "https://hooks.example.com"+path)
	store("key", "key")
	if r := a.Run("job", "run", "-detach", bad); r.Code == 0 || !strings.Contains(r.Stderr, "may not post") ||
		strings.Contains(r.Stderr, "very-secret") {
		t.Errorf("host not allowed: got %+v, want the job rejected without showing the URL", r)
	}
	store("hook", receiver.URL+path)
	a.Run("job", "run", "-id", "first", bad)
	a.MustRun("job", "run", "-id", "second", valid)
	harness.WaitFor(t, "the status names the problem", func() bool {
		s := a.MustRun("job", "status", "second")
		return strings.Contains(s, "2 notifications wait: ") && strings.Contains(s, "status 503") && !strings.Contains(s, "very-secret")
	})
	a.Kill()
	mu.Lock()
	healthy = true
	mu.Unlock()
	a.Start()
	harness.WaitFor(t, "the receiver has both notifications", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return ids["failed first"]["taken"] && ids["recovered second"]["taken"]
	})
	if len(ids) != 2 || len(ids["failed first"]) != 2 || len(ids["recovered second"]) != 2 || rejected == 0 {
		t.Errorf("got %d rejections and IDs %v, want some rejections and one ID per event", rejected, ids)
	}
	harness.WaitFor(t, "the deliveries are logged", func() bool {
		return !strings.Contains(a.MustRun("job", "status", "second"), "notification")
	})
}

// TestStuckRunAlerts: a run that no node can take sends failed after a minute, and recovered once it has succeeded. A held run is silent.
func TestStuckRunAlerts(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var events []string
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var n sheaf.Notification
		if err := json.NewDecoder(r.Body).Decode(&n); err != nil {
			t.Error(err)
		}
		mu.Lock()
		defer mu.Unlock()
		events = append(events, n.Event+" "+string(n.Run))
	}))
	defer receiver.Close()
	received := func(n int) (got string) {
		harness.WaitFor(t, "the receiver has another notification", func() bool {
			mu.Lock()
			defer mu.Unlock()
			got = strings.Join(events, ", ")
			return len(events) >= n
		})
		return got
	}
	a := harness.StartDev(t)
	harness.Command{Env: a.Env(), Stdin: receiver.URL}.MustRun(t, "secret", "put", "hook")
	file := jobspec(t, "job \"j\" {\nshell = \"true\"\nnotify {\nurl_secret = \"hook\"\non = [\"failed\", \"recovered\"]\n}\n}")
	node := strings.TrimSpace(a.MustRun("node", "list", "-q"))
	a.MustRun("node", "eligibility", node, "-disable")
	a.MustRun("job", "run", "-detach", "-hold", "-id", "held", file)
	a.MustRun("job", "run", "-detach", "-id", "stuck", file)
	received(1)
	a.MustRun("node", "eligibility", node, "-enable")
	if got, want := received(2), "failed stuck, recovered stuck"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
