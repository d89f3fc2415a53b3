package tasks

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

// logPrefix matches the prefix of a log's lines.
var logPrefix = regexp.MustCompile(`(?m)^\d+@[0-9a-f]+\| `)

// TestSecrets: tasks of every driver get a secret as a variable and as a file. It appears nowhere else: in no log,
// status or file of the agent.
func TestSecrets(t *testing.T) {
	t.Parallel()
	token, key := "tok-4f1e-never-to-be-seen", "-----BEGIN KEY-----\nc2VjcmV0IGxpbmUgb25l\n-----END KEY-----\n"
	a := harness.StartDev(t)
	put := func(name, value string, more ...string) harness.Result {
		r := harness.Command{Env: a.Env(), Stdin: value}.Run(append([]string{"secret", "put", name}, more...)...)
		r.Stdout += r.Stderr
		return r
	}
	job := func(name, driver, config, env string) string {
		return jobspec(t, fmt.Sprintf(`
job %q {
  count = 2
  task "t" {
    driver = %q
    config {
      %s
    }
    env = {
      FAIL = %q
    }
    secret "token" {
      env = "TOKEN"
    }
    secret "key" {
      file = "/keys/private/key.pem"
    }
  }
  retry {
    attempts = 1
  }
}`, name, driver, config, env))
	}
	native := jobtest.BuildProgram(t, "../testdata/secrets")
	program, err := os.ReadFile(native)
	if err != nil {
		t.Fatal(err)
	}
	archive := jobtest.ImageArchive(t, containerdtest.Image{Ref: "sheaf.test/secrets:1",
		Files: map[string][]byte{"bin/secrets": program}, Entrypoint: []string{"/bin/secrets"}})
	user := jobtest.ImageArchive(t, containerdtest.Image{Ref: "sheaf.test/secrets-user:1",
		Files: map[string][]byte{"bin/secrets": program}, Entrypoint: []string{"/bin/secrets"}, User: "1234:1234"})
	configs := map[string]struct{ driver, config string }{
		"exec":       {"exec", `command = "` + native + `"`},
		"wasm":       {"wasm", `module = "` + jobtest.BuildWasm(t, "../testdata/secrets") + `"`},
		"containerd": {"containerd", `image = "docker-archive:` + archive + `"`},
		"user":       {"containerd", `image = "docker-archive:` + user + `"`},
	}

	withoutSecrets := a.Run("job", "run", job("exec-1", "exec", configs["exec"].config, ""))
	if withoutSecrets.Code == 0 || !strings.Contains(withoutSecrets.Stderr, `has no secret "token"`) {
		t.Errorf("missing secrets: got exit code %d, want a failure and the expected message\n%s",
			withoutSecrets.Code, withoutSecrets.Stderr)
	}
	for _, r := range []harness.Result{put("token", token, "-job", "*-1"), put("key", key),
		put("other", "for another job", "-job", "other")} {
		if r.Code != 0 || strings.Contains(r.Stdout, token) {
			t.Fatalf("put: got exit code %d, want 0\n%s", r.Code, r.Stdout)
		}
	}
	if r := put("large", strings.Repeat("x", 40<<10)); r.Code != 2 || !strings.Contains(r.Stdout, "32 KiB") {
		t.Errorf("40 KiB: got exit code %d, want 2 and the expected message\n%s", r.Code, r.Stdout)
	}
	if r := put("../x", "x"); r.Code != 2 {
		t.Errorf("invalid name: got exit code %d, want 2\n%s", r.Code, r.Stdout)
	}
	denied := a.Run("job", "run", job("not-granted", "exec", configs["exec"].config, ""))
	if denied.Code == 0 || !strings.Contains(denied.Stderr, `has no secret "token" for job "not-granted"`) {
		t.Errorf("not granted: got exit code %d, want a failure and the expected message\n%s", denied.Code, denied.Stderr)
	}

	var shown strings.Builder
	sums := fmt.Sprintf("sums %x %x\n", sha256.Sum256([]byte(token)), sha256.Sum256([]byte(key)))
	for name, c := range configs {
		a.MustRun("job", "run", "-id", name, job(name+"-1", c.driver, c.config, ""))
		out, errs := a.MustRun("job", "logs", "-partition", "1", name), a.MustRun("job", "logs", "-partition", "1", "-stderr", name)
		out, errs = logPrefix.ReplaceAllString(out, ""), logPrefix.ReplaceAllString(errs, "")
		if out != sums+"the token is ***.\n***\n" || errs != "it failed with ***\n" {
			t.Errorf("%s: got stdout %q and stderr %q, want the secrets redacted", name, out, errs)
		}
		shown.WriteString(out + errs + a.MustRun("job", "inspect", name) + a.MustRun("job", "explain", name))
	}
	failed := a.Run("job", "run", "-id", "failed", job("failed-1", "exec", configs["exec"].config, "yes"))
	if failed.Code != 3 || !strings.Contains(failed.Stdout+failed.Stderr, "it failed with ***") {
		t.Errorf("failing task: got exit code %d, want 3 and the expected message\n%s%s", failed.Code, failed.Stdout, failed.Stderr)
	}
	shown.WriteString(failed.Stdout + failed.Stderr + a.MustRun("job", "status", "failed") + a.MustRun("job", "status", "-json", "failed") +
		a.MustRun("secret", "list") + a.MustRun("secret", "list", "-json"))
	if list := a.MustRun("secret", "list"); !strings.Contains(list, "token") || !strings.Contains(list, "*-1") {
		t.Errorf("got\n%s\nwant the secret and its jobs", list)
	}

	a.MustRun("secret", "delete", "key")
	if gone := a.Run("job", "run", job("exec-1", "exec", configs["exec"].config, "")); gone.Code == 0 ||
		!strings.Contains(gone.Stderr, `has no secret "key"`) {
		t.Errorf("deleted secret: got exit code %d, want a failure and the expected message\n%s", gone.Code, gone.Stderr)
	}
	shown.WriteString(eventsAndDebugBundle(t, a))
	remaining := func() []string {
		var all []string
		for _, p := range []string{"/run", "/dev/shm", os.Getenv("XDG_RUNTIME_DIR")} {
			if p == "" {
				continue
			}
			found, err := filepath.Glob(filepath.Join(p, "sheaf-secrets-*", "*", "*", "key.pem"))
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, found...)
		}
		return all
	}
	a.Stop()
	for _, path := range remaining() {
		if b, err := os.ReadFile(path); err == nil && string(b) == key {
			t.Errorf("%s was not removed", path)
		}
	}
	shown.WriteString(a.Log())
	for _, s := range []string{token, "c2VjcmV0IGxpbmUgb25l"} {
		if strings.Contains(shown.String(), s) {
			t.Errorf("%q leaked in\n%s", s, shown.String())
		}
	}
	files := 0
	err = filepath.WalkDir(a.DataDir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		files++
		b, err := os.ReadFile(path)
		if bytes.Contains(b, []byte(token)) || bytes.Contains(b, []byte("c2VjcmV0IGxpbmUgb25l")) {
			t.Errorf("%s contains a secret", path)
		}
		return err
	})
	if err != nil || files < 5 {
		t.Errorf("%d files of the agent were looked through: %v", files, err)
	}
}

// eventsAndDebugBundle returns everything that an agent reveals about itself: its events until a secret is deleted, and a debug bundle.
func eventsAndDebugBundle(t *testing.T, a *harness.Agent) string {
	t.Helper()
	var all strings.Builder
	deleted := false
	for line, err := range a.API.Events(t.Context(), api.EventOptions{After: new(uint64), Namespace: "*"}) {
		b, marshalErr := json.Marshal(line)
		if err := errors.Join(err, marshalErr); err != nil {
			t.Fatal(err)
		}
		all.Write(b)
		if deleted = strings.Contains(string(b), "SecretDeleted"); deleted {
			break
		}
	}
	if !deleted {
		t.Error("got no event for the deleted secret")
	}
	bundle := filepath.Join(t.TempDir(), "bundle.tar.gz")
	a.MustRun("operator", "debug", "-duration", "1s", "-o", bundle)
	f, err := os.Open(bundle)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	plain, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	if n, err := io.Copy(&all, plain); err != nil || n == 0 {
		t.Errorf("got a bundle of %d bytes, %v, want some", n, err)
	}
	return all.String()
}
