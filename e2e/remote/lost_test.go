package remote

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestLostUpload kills the only node that stores the upload, after a result has replaced an item that shares its pack with the others.
func TestLostUpload(t *testing.T) {
	t.Parallel()
	s := newSite(t, nobody)
	setEligibility := func(flag string) {
		for _, a := range s.Clients[1:] {
			s.Servers[0].MustRun("node", "eligibility", flag, a.Name)
		}
	}
	setEligibility("-disable") // so that they get no copy
	dir, done := s.newDir(t, s.home), make(chan string, 1)
	go func() {
		stdout, stderr := s.shell(t, dir, `for i in {10..29}; do echo $i > $i.in; done
			remote '*.in' -j1 -env SIGNALS -- '[ {} = 10.in ] || { `+gate+`; }; echo x >> {}' 2> ../err &
			await 'grep -q x 10.in'; touch ../replaced; await '[ -e ../killed ]'; touch $SIGNALS/go; wait $!; echo $?
			cat *.in | wc -l; grep -c lost ../err; cat ../err >&2`)
		t.Log(stderr)
		done <- stdout
	}()
	harness.WaitFor(t, "an item is replaced", func() bool { _, err := os.Stat(filepath.Join(dir, "replaced")); return err == nil })
	killed := 0
	for _, a := range s.Clients {
		if packs, _ := filepath.Glob(filepath.Join(a.DataDir, "client/store/runs/pack-*")); len(packs) > 0 {
			a.Kill()
			killed++
		}
	}
	setEligibility("-enable")
	harness.WriteFile(t, filepath.Join(dir, "killed"), "")
	if got, want := <-done, "0\n40\n0\n"; got != want || killed != 1 {
		t.Errorf("got %q after the loss of %d nodes, want %q after that of one", got, killed, want)
	}
}

// TestLostLogs kills a node whose long logs wait for the first task.
func TestLostLogs(t *testing.T) {
	t.Parallel()
	s := newSite(t, nobody)
	dir, done := s.newDir(t, s.home), make(chan string, 1)
	go func() {
		stdout, stderr := s.shell(t, dir, `remote -sweep i=1..2 -env SIGNALS -- '[ {i} != 1 ] || { `+gate+`; }
				seq 30000; seq 20000 >&2; pwd -P > {i}.dir' > ../out 2> ../err &
			await '[ -e 2.dir ]'; mv 2.dir ../dir; await '[ -e ../killed ]'; touch $SIGNALS/go; wait $!; echo $?
			{ seq 30000; seq 30000; } | cmp - ../out 2>&1; grep -cx 20000 ../err; tail -3 ../err >&2`)
		t.Log(stderr)
		done <- stdout
	}()
	harness.WaitFor(t, "the second task has ended", func() bool { _, err := os.Stat(filepath.Join(dir, "dir")); return err == nil })
	killed := 0
	for _, a := range s.Clients {
		if strings.HasPrefix(harness.ReadFile(t, filepath.Join(dir, "dir")), a.DataDir+"/") {
			a.Kill()
			killed++
		}
	}
	harness.WriteFile(t, filepath.Join(dir, "killed"), "")
	if got, want := <-done, "0\n2\n"; got != want || killed != 1 {
		t.Errorf("got %q after the loss of %d nodes, want %q after that of one", got, killed, want)
	}
}

// loseFiles runs a script in which the node of the first task is killed when the command has its stdout, and asks for its files. That
// task writes its node's name to $NODE, and $NODE.killed appears afterwards.
func loseFiles(t *testing.T, script string) (stdout, stderr string) {
	s := newSite(t, nobody)
	server, err := url.Parse(s.Servers[0].Address)
	if err != nil {
		t.Fatal(err)
	}
	nodeFile, forward := filepath.Join(s.newDir(t, s.Shared), "node"), httputil.NewSingleHostReverseProxy(server)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(harness.ReadFile(t, s.Servers[0].CACert)))
	forward.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	var kill sync.Once
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if node, err := os.ReadFile(nodeFile); err == nil && strings.HasSuffix(r.URL.Path, "/records") {
			for _, a := range s.Clients {
				if a.Name+"\n" == string(node) {
					kill.Do(func() {
						a.Kill()
						harness.WriteFile(t, nodeFile+".killed", "")
					})
				}
			}
		}
		forward.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	return s.shell(t, s.newDir(t, s.home), "export SHEAF_CACERT= SHEAF_ADDR="+proxy.URL+" NODE="+nodeFile+"\n"+script)
}

// TestLostFiles: files, stdout and trace are all those of the next attempt.
func TestLostFiles(t *testing.T) {
	t.Parallel()
	got, stderr := loseFiles(t, `
		run() { remote -resume -sweep i=1 -env NODE -- 'printenv SHEAF_NODE_NAME > $NODE; printenv SHEAF_ATTEMPT | tee {i}'; }
		run; cat 1; run`)
	if want := "2\n2\n2\n"; got != want || strings.Contains(stderr, "without a trace") {
		t.Errorf("got the attempts %q in stdout, file and saved stdout, want %q and a trace:\n%s", got, want, stderr)
	}
}

func TestLostFilesAndFailedRepeat(t *testing.T) {
	t.Parallel()
	got, stderr := loseFiles(t, `remote -sweep i=1 -env NODE -- 'printenv SHEAF_NODE_NAME > $NODE; printenv SHEAF_ATTEMPT | tee {i}
			grep -q 1 {i} || exit 7'
		echo $?; ls`)
	if want := "2\n3\n"; got != want || !strings.Contains(stderr, "code 7") {
		t.Errorf("got %q, want %q and the exit code of the second attempt:\n%s", got, want, stderr)
	}
}

// TestLostFilesAfterInterrupt: with -done, Ctrl-C starts no further task, so the command must not wait for a repeat.
func TestLostFilesAfterInterrupt(t *testing.T) {
	t.Parallel()
	got, stderr := loseFiles(t, `
		env --default-signal=INT agent run -on cluster -done list -sweep i=1..9 -j1 -env NODE -env SIGNALS -- 'touch {i}
			if [ {i} = 1 ]; then printenv SHEAF_NODE_NAME > $NODE; else `+gate+`; fi' 2> ../err &
		await '[ -e $NODE.killed ]'; kill -INT $!; await 'grep -q letting ../err'; touch $SIGNALS/go; wait $!; echo $?; cat ../err >&2`)
	if want := "130\n"; got != want {
		t.Errorf("got %q, want %q:\n%s", got, want, stderr)
	}
}

// TestLostEdit kills the node of a task in place that has edited its item. Only that task runs again.
func TestLostEdit(t *testing.T) {
	t.Parallel()
	s := newSite(t, nobody)
	dir, done := s.newDir(t, s.Shared), make(chan string, 1)
	go func() {
		stdout, stderr := s.shell(t, dir, `touch a b
			remote -shared-fs a b -j1 -env SIGNALS -- 'echo x >> {}; [ {} = a ] || { printenv SHEAF_NODE_NAME > new
				`+gate+`; }' 2> ../err &
			await '[ -e $SIGNALS/started ]'; mv new ../node
			await '[ -e ../killed ]'; touch $SIGNALS/go; wait $!; echo $?
			cat a b | xargs; cat ../err >&2`)
		t.Log(stderr)
		done <- stdout
	}()
	harness.WaitFor(t, "b is edited", func() bool { _, err := os.Stat(filepath.Join(dir, "node")); return err == nil })
	node := strings.TrimSpace(harness.ReadFile(t, filepath.Join(dir, "node")))
	for _, a := range s.Clients {
		if a.Name == node {
			a.Kill()
		}
	}
	harness.WriteFile(t, filepath.Join(dir, "killed"), "")
	if got, want := <-done, "0\nx x x\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
