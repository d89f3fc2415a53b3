package buckets

import (
	"bytes"
	"context"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
)

// TestMain uses a network namespace, so that no command can reach Amazon.
func TestMain(m *testing.M) {
	harness.Suite{Root: true, OwnNetwork: true, Tools: []string{"bash", "python3", "setpriv"}}.Main(m)
}

const nobody = 65534

// interceptor handles a request instead of the service, and reports whether it did.
type interceptor func(http.ResponseWriter, *http.Request) bool

// user runs commands without root in a directory, with the bucket "lake" behind a proxy.
type user struct {
	*s3test.Service
	t         *testing.T
	home, dir string
	endpoint  string
	isGoogle  bool // scripts and messages say s3://, and the commands get gs://
	env       []string
	intercept atomic.Pointer[interceptor]
}

func newUser(t *testing.T) *user {
	t.Helper()
	return newServiceUser(t, s3test.Start(t, "lake"))
}

func newServiceUser(t *testing.T, service *s3test.Service) *user {
	t.Helper()
	home := harness.TempDir(t)
	u := &user{Service: service, t: t, home: home, dir: filepath.Join(home, "work")}
	u.isGoogle = strings.HasPrefix(t.Name(), "TestGoogle/")
	u.endpoint = u.newEndpoint(func(w http.ResponseWriter, r *http.Request) bool {
		intercept := u.intercept.Load()
		return intercept != nil && (*intercept)(w, r)
	})
	if u.env = s3test.Env(u.endpoint); u.isGoogle {
		u.env = s3test.GoogleEnv(t, u.endpoint)
	}
	u.env = append(u.env, "HOME="+home, "TMPDIR="+home, "PATH="+harness.Dir+":/usr/bin:/bin")
	if out, err := exec.Command("install", "-d", "-o", "65534", "-g", "65534", home, u.dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return u
}

// newEndpoint starts another proxy of the service.
func (u *user) newEndpoint(intercept interceptor) string {
	if u.isGoogle {
		return u.GoogleProxy(u.t, intercept)
	}
	return u.Proxy(u.t, intercept)
}

// clientBlock returns the part of a client's configuration for an endpoint.
func (u *user) clientBlock(endpoint string) string {
	if u.isGoogle {
		return s3test.GoogleBlock(u.t, endpoint)
	}
	return s3test.ClientBlock(u.t, endpoint)
}

// withScheme gives the URLs in a text the scheme under test.
func (u *user) withScheme(text string) string {
	if u.isGoogle {
		return strings.ReplaceAll(text, "s3://", "gs://")
	}
	return text
}

func (u *user) setInterceptor(f interceptor) {
	if u.intercept.Store(&f); f == nil {
		u.intercept.Store(nil)
	}
}

// process is a script under way.
type process struct {
	*exec.Cmd
	stdout, stderr bytes.Buffer
}

func (u *user) command(script string) *process {
	ctx, cancel := context.WithTimeout(context.Background(), harness.Timeout)
	u.t.Cleanup(cancel)
	p := &process{Cmd: exec.CommandContext(ctx, "setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "bash", "-c",
		u.withScheme(script))}
	p.Dir, p.Env, p.Stdout, p.Stderr, p.WaitDelay = u.dir, u.env, &p.stdout, &p.stderr, harness.Timeout
	return p
}

func (u *user) start(script string) *process {
	u.t.Helper()
	p := u.command(script)
	if err := p.Start(); err != nil {
		u.t.Fatal(err)
	}
	return p
}

// finish waits for a script, and checks its exit code and that stderr has some texts.
func (u *user) finish(p *process, code int, texts ...string) *process {
	u.t.Helper()
	_ = p.Wait() // the exit code has it
	for _, stream := range []*bytes.Buffer{&p.stdout, &p.stderr} {
		*stream = *bytes.NewBufferString(strings.ReplaceAll(stream.String(), u.withScheme("s3://"), "s3://"))
	}
	isMissing := func(text string) bool {
		if u.isGoogle && regexp.MustCompile(`^s3:[A-Z]`).MatchString(text) {
			text = "the role Storage Object" // Google has roles instead of these permissions
		}
		return !strings.Contains(p.stderr.String(), text)
	}
	if got := p.ProcessState.ExitCode(); got != code || slices.ContainsFunc(texts, isMissing) {
		u.t.Fatalf("%s\ngot exit code %d and\n%s\nwant %d and %q", p.Args[len(p.Args)-1], got, &p.stderr, code, texts)
	}
	return p
}

func (u *user) run(code int, script string, texts ...string) *process {
	u.t.Helper()
	return u.finish(u.start(script), code, texts...)
}

// ran returns the items whose tasks have printed "ran ITEM" to stderr, sorted.
func (p *process) ran() (items []string) {
	for line := range strings.Lines(p.stderr.String()) {
		if item, ok := strings.CutPrefix(line, "ran "); ok {
			items = append(items, strings.TrimSuffix(item, "\n"))
		}
	}
	slices.Sort(items)
	return items
}

func (u *user) wantRan(p *process, want ...string) {
	u.t.Helper()
	if got := p.ran(); !slices.Equal(got, want) {
		u.t.Fatalf("got tasks for %q, want %q\n%s", got, want, &p.stderr)
	}
}

func (u *user) wantObjects(prefix string, want map[string]string) {
	u.t.Helper()
	if got := u.Objects(u.t, prefix); !maps.Equal(got, want) {
		u.t.Fatalf("%s: got %.2000q, want %.2000q", prefix, got, want)
	}
}

// wantClean checks that the working directory has no hidden files.
func (u *user) wantClean() {
	u.t.Helper()
	entries, _ := os.ReadDir(u.dir)
	if i := slices.IndexFunc(entries, func(e os.DirEntry) bool { return e.Name()[0] == '.' }); i >= 0 {
		u.t.Fatalf("got %s, want no hidden file", entries[i].Name())
	}
}

// isUpload reports whether a request writes an object, or a part of one, below a path.
func isUpload(r *http.Request, below string) bool {
	return r.Method == http.MethodPut && strings.HasPrefix(r.URL.Path, below)
}

// deny responds as S3 does to a request without the permission.
func deny(w http.ResponseWriter) bool {
	w.WriteHeader(http.StatusForbidden)
	_, _ = w.Write([]byte("<Error><Code>AccessDenied</Code><Message>Access Denied</Message></Error>"))
	return true
}
