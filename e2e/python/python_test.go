package python

import (
	"cmp"
	"context"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/slurmtest"
	"github.com/sheaf-run/agent/e2e/rig/sshtest"
)

// debianPython has the packages of e2e/install-packages.
const debianPython = "/usr/bin/python3"

// suiteTimeout ends a run of pytest that hangs. On two slow and busy cores, the local one takes 20 minutes.
const suiteTimeout = 40 * time.Minute

func TestMain(m *testing.M) {
	harness.Suite{Root: true, Tools: []string{debianPython, "snakemake", "git", "unshare", "setpriv", "nsenter", "ssh", "sshd"}}.Main(m)
}

// installation is a Python that can import the package.
type installation struct {
	python string
	tests  string // a copy of python/tests that any user can read
	env    []string
}

func run(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return strings.TrimSpace(string(out))
}

// fromSource copies the package and its manual out of the checkout, and returns them with the directory of the copy.
func fromSource(t *testing.T) (installation, string) {
	dir := harness.TempDir(t)
	run(t, "../..", "cp", "-r", "--parents", "python", "docs/python.md", "docs/recipes.md", dir)
	python, err := exec.LookPath(cmp.Or(os.Getenv("SHEAF_TEST_PYTHON"), debianPython)) // `make current-test` has the newest
	if err != nil {
		t.Fatal(err)
	}
	run(t, dir, python, "-m", "compileall", "-q", "python") // or each of a thousand processes would compile it
	return installation{python, filepath.Join(dir, "python/tests"),
		[]string{"PYTHONPATH=" + filepath.Join(dir, "python"), "SHEAF_AGENT=" + harness.Binary}}, dir
}

// pytest runs tests with their files below home. enter may move the command to other machines.
func (i installation) pytest(t *testing.T, home string, env []string, enter func(*exec.Cmd), args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), suiteTimeout)
	defer cancel()
	common := []string{"-m", "pytest", "-v", "--tb=short", "--durations=20", "--basetemp", home + "/t"}
	cmd := exec.CommandContext(ctx, i.python, append(common, args...)...)
	cmd.Env = slices.Concat([]string{"PATH=/usr/bin:/bin", "LANG=C.UTF-8", "HOME=" + home, "PYTHONDONTWRITEBYTECODE=1"}, i.env, env)
	cmd.Dir, cmd.WaitDelay = i.tests, time.Second
	if enter != nil {
		enter(cmd)
	}
	out, err := cmd.CombinedOutput()
	if t.Logf("%s", out); err != nil {
		t.Errorf("pytest: got %v, want success", err)
	}
}

// onTargets runs the examples of the manual, or else a sample of the tests, on each target but this machine.
func (i installation) onTargets(t *testing.T, all bool) {
	selected := func(on string) []string {
		if all {
			return []string{"--on", on, "-k", strings.TrimSuffix(on, ":h1")}
		}
		return []string{"--on", on, "-k", "test_script or test_crash_fails_only or test_files_of_each_call or test_what_a_call_misses" +
			" or test_written_files or test_inherited_variables"}
	}
	t.Run("cluster", func(t *testing.T) {
		t.Parallel()
		web := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("ETag", `"1"`)
			http.ServeContent(w, r, "", time.Time{}, strings.NewReader(r.URL.Path))
		}))
		defer web.Close()
		ca := filepath.Join(harness.TempDir(t), "web.pem")
		harness.WriteFile(t, ca, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw})))
		c, home := harness.StartRemoteCluster(t, nobody, fmt.Sprintf("https %q {\n  private = true\n  ca_file = %q\n}", "127.0.0.1", ca))
		args := selected("cluster")
		args[len(args)-1] += " or test_client or test_urls"
		i.pytest(t, home, append(c.UserEnv(), "SHEAF_TEST_URL="+web.URL), nil, args...)
	})
	t.Run("slurm", func(t *testing.T) {
		t.Parallel()
		slurm := slurmtest.StartIsolated(t, 1, 2)
		args := selected("slurm")
		args[len(args)-1] += " or test_grid_search"
		i.pytest(t, userDir(t, nobody), nil, func(cmd *exec.Cmd) { slurm.Enter(cmd, nobody) }, args...)
	})
	t.Run("ssh", func(t *testing.T) {
		t.Parallel()
		home := userDir(t, sshtest.User)
		n, err := sshtest.Start(t.Context(), harness.TempDir(t), []string{""}, home, harness.Binary)
		if err != nil {
			t.Fatal(err)
		}
		defer n.Stop()
		path := "PATH=" + n.Bin + ":" + filepath.Dir(harness.Binary) + ":/usr/bin:/bin"
		i.pytest(t, home, []string{path}, n.Enter, selected("ssh:h1")...)
	})
}

const nobody = 65534

func userDir(t *testing.T, uid int) string {
	dir := harness.TempDir(t)
	if err := os.Chown(dir, uid, uid); err != nil {
		t.Fatal(err)
	}
	return dir
}

// basicTests are the files that `make test-system` runs.
var basicTests = []string{"test_map.py", "test_errors.py", "test_executor.py", "test_resume.py"}

func TestPackage(t *testing.T) {
	i, _ := fromSource(t)
	var features []string
	for _, file := range basicTests {
		features = append(features, "--ignore", file)
	}
	if harness.Long {
		features = append(features, "-o", "python_files=test_*.py long_memory.py", "-rP")
	}
	for name, files := range map[string][]string{"local basics": basicTests, "local features": features} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			args := []string{"-k", "not test_client and not test_urls"}
			if i.python != debianPython {
				args = append(args, "-m", "not pydata")
			}
			i.pytest(t, harness.TempDir(t), nil, nil, append(args, files...)...)
		})
	}
	if harness.Long {
		t.Run("tests of joblib", func(t *testing.T) {
			t.Parallel()
			i.pytest(t, harness.TempDir(t), nil, nil, "-p", "joblib_suite", "--noconftest", "--pyargs", "joblib.test.test_parallel")
		})
	}
	i.onTargets(t, harness.Long)
}

// TestInstallations follows the manual in new virtualenvs, which take the dependencies from Debian. Only the long form runs it all.
func TestInstallations(t *testing.T) {
	sources := []string{"wheel"}
	if harness.Long {
		sources = append(sources, "git")
	}
	for _, source := range sources {
		t.Run(source, func(t *testing.T) {
			i, dir := fromSource(t)
			i.python, i.env = filepath.Join(dir, "venv/bin/python"), nil
			run(t, dir, debianPython, "-m", "venv", "--system-site-packages", "--without-pip", "venv")
			requirement := "git+file://" + dir + "#subdirectory=python"
			if source == "wheel" {
				binary := harness.Binary
				if !harness.Long { // compressing it takes seconds
					binary = filepath.Join(dir, "agent")
					harness.WriteFile(t, binary, "#!/bin/sh\nexec "+harness.Binary+` "$@"`)
				}
				requirement = run(t, "../..", "packaging/wheel", runtime.GOARCH, binary, dir)
			} else {
				run(t, dir, "sh", "-ec", "git init -q; git add python; git -c user.name=test -c user.email=test@localhost commit -qm test")
				i.env = []string{"PATH=" + filepath.Dir(harness.Binary) + ":/usr/bin:/bin"}
			}
			run(t, dir, i.python, "-m", "pip", "--isolated", "install", "--no-index", "--no-cache-dir", "--no-build-isolation", requirement)
			run(t, dir, "rm", "-r", "python/sheaf")
			if source == "wheel" {
				run(t, dir, "sh", "-ec", "venv/bin/agent -version; venv/bin/sheaf -version")
			}
			if !harness.Long {
				i.pytest(t, harness.TempDir(t), nil, nil, "test_docs.py", "-k", "python-1")
				return
			}
			i.pytest(t, harness.TempDir(t), nil, nil, "test_docs.py", "long_jupyter.py", "-k", "not test_client")
			i.env = append(i.env, "PYTEST_ADDOPTS=test_docs.py")
			i.onTargets(t, true)
		})
	}
}
