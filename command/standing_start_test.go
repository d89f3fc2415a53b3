package command

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// scriptJob writes a jobspec whose task runs a shell script.
func scriptJob(t *testing.T, name, blocks, script string) string {
	t.Helper()
	const text = "job %q {\n%s\ntask \"t\" {\ndriver = \"exec\"\nconfig {\ncommand = \"sh\"\nargs = [\"-c\", %q]\n}\n}\n}\n"
	return writeFile(t, filepath.Join(t.TempDir(), name+".hcl"), fmt.Sprintf(text, name, blocks, script))
}

// TestStandingSettings: what is given with a standing job takes effect or is reported, also in another namespace.
func TestStandingSettings(t *testing.T) {
	startDev(t)
	wantOutput(t, "", "namespace", "apply", "team")
	const leapDay = "namespace = \"team\"\nreuse = true\nperiodic {\ncron = \"0 3 29 2 *\"\n}"
	text := writeFile(t, filepath.Join(t.TempDir(), "text"), "old")
	job := scriptJob(t, "leap", leapDay, "cat "+text)

	wantOutput(t, "agent standing start -namespace team leap", "job", "run", job)
	wantOutput(t, "-rerun has no effect", "job", "run", "-rerun", job)
	wantOutput(t, "a succeeded", "job", "run", "-now", "-id", "a", job)
	wantOutput(t, "run a exists", "job", "run", "-now", "-id", "a", job)
	for id, start := range map[string][]string{"b": {"job", "run", "-now", job}, "c": {"standing", "start", "-namespace", "team", "leap"}} {
		writeFile(t, text, "new "+id)
		wantOutput(t, id+" succeeded", append(start, "-rerun", "-id", id)...)
		wantOutput(t, "new "+id, "job", "logs", "-namespace", "team", id)
		wantOutput(t, "held=true", append(start, "-hold", "-id", "held-"+id, "-t", "held={{.held}}")...)
		wantOutput(t, "", "job", "stop", "-namespace", "team", "held-"+id)
		wantOutput(t, "-o has no effect", append(start, "-hold", "-id", "held-"+id, "-o", t.TempDir())...)
	}

	once := scriptJob(t, "leap", "namespace = \"team\"", "true")
	wantOutput(t, "agent standing delete -namespace team leap", "job", "plan", once)
	wantOutput(t, "agent standing delete -namespace team leap", "job", "run", once)
	wantOutput(t, "deleted 1 standing job with the namespace: leap", "namespace", "delete", "team")

	daily := scriptJob(t, "daily", "parameter \"unit\" {\ndefault = \"EUR\"\n}\nperiodic {\ncron = \"0 3 29 2 *\"\n}", "true")
	wantOutput(t, "parameters: unit=EUR", "job", "run", "-now", daily)
}

// TestStandingUpload: its runs read the files of the submission, which a user may not expect.
func TestStandingUpload(t *testing.T) {
	startDev(t)
	dir := filepath.Dir(writeFile(t, filepath.Join(t.TempDir(), "data"), "old"))
	blocks := fmt.Sprintf("input \"in\" {\nsource = %q\nmount = \"/in\"\nupload = true\n}\nperiodic {\ncron = \"0 3 29 2 *\"\n}", dir)
	job := scriptJob(t, "sent", blocks, "true")
	for _, args := range [][]string{{"job", "run", job}, {"standing", "status", "sent"}, {"standing", "start", "sent"}} {
		wantOutput(t, `every run reads input "in" as uploaded`, args...)
	}
}

// TestMarkerFile: a trigger with a marker starts a run when the marker is written, and not for other files.
func TestMarkerFile(t *testing.T) {
	startDev(t)
	dir := t.TempDir()
	job := func(more string) string {
		blocks := fmt.Sprintf("input \"in\" {\nsource = %q\nmount = \"/in\"\n}\ntrigger {\non_change = [\"in\"]\npoll = \"1s\"\n%s\n}",
			dir, more)
		return scriptJob(t, "marked", blocks, "cat $SHEAF_INPUT_IN/data")
	}
	writeFile(t, filepath.Join(dir, "data"), "ha")
	for _, marker := range []string{"../x", "/x", "*.done", "."} {
		got := runCLI(t.Context(), "job", "run", job(fmt.Sprintf("when = %q", marker)))
		if got.code == 0 || !strings.Contains(got.err, "plain path") {
			t.Errorf("marker %q: got %+v, want it rejected", marker, got)
		}
	}
	wantOutput(t, `"_SUCCESS"`, "job", "run", "-print", job(`when = "_SUCCESS"`))
	wantOutput(t, "when _SUCCESS is written", "job", "run", job(`when = "_SUCCESS"`))
	awaitOutput(t, `has no marker file "_SUCCESS" yet`, "standing", "status", "marked")
	writeFile(t, filepath.Join(dir, "data"), "half and half")
	writeFile(t, filepath.Join(dir, "_SUCCESS"), "")
	awaitOutput(t, "half and half", "job", "logs", "marked")
	if got := runCLI(t.Context(), "job", "list", "-q"); strings.Count(got.out, "\n") != 1 {
		t.Errorf("got runs %q, want one", got.out)
	}
}

// TestStandingAcrossRegions: a trigger sees an input that only another region can read, its notification has a path that works
// in every region, and a job that names a region stands there.
func TestStandingAcrossRegions(t *testing.T) {
	dir, usDir := t.TempDir(), t.TempDir()
	reading := func(dir string) string {
		return fmt.Sprintf("client {\nenabled = true\ndrivers = [\"exec\"]\nfile_root %q {\n}\n}\n", dir)
	}
	stopEU := startRegionsWith(t, map[string]string{
		"eu": reading(dir),
		"us": reading(usDir) + "server {\nenabled = true\nnotify {\nhosts = [\"http://127.0.0.1:*\"]\n}\n}\n",
	})
	defer stopEU()
	paths := make(chan string, 10)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var n sheaf.Notification
		_ = json.NewDecoder(r.Body).Decode(&n) // the empty path fails the test
		paths <- n.Path
	}))
	defer receiver.Close()
	wantOutput(t, "", "namespace", "apply", "team")
	client, err := api.New(api.Config{Address: os.Getenv("SHEAF_ADDR")})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if _, err := client.PutSecret(t.Context(), "team", "hook", api.SecretPut{Value: []byte(receiver.URL)}); err != nil {
		t.Fatal(err)
	}
	writeFile(t, filepath.Join(dir, "log"), "first")
	blocks := fmt.Sprintf(`namespace = "team"
keep = 5
parameter "file" {
  default = "log"
}
input "eu" {
  source = "file://%s"
  mount  = "/in"
  region = "eu"
}
input "us" {
  source = "file://%s"
  mount  = "/us"
  region = "us"
}
split {
  glob = "/*/${param.file}"
}
trigger {
  on_change = ["eu", "us"]
  poll      = "1s"
}
notify {
  url_secret = "hook"
  on         = ["succeeded"]
}
multiregion {
  region "eu" {
  }
  region "us" {
  }
}`, dir, usDir)
	wantOutput(t, "on change of eu", "job", "run", scriptJob(t, "count", blocks, "cat $SHEAF_INPUT_EU/$SHEAF_PARAM_FILE"))
	for _, want := range []string{"changes the job that the cluster keeps", `parameter file is "log"`, "1 partition"} {
		wantOutput(t, want, "job", "plan", scriptJob(t, "count", blocks, "true"))
	}
	if got := runCLI(t.Context(), "job", "plan", "-param", "file=none", scriptJob(t, "count", blocks, "true")); got.code != 2 {
		t.Errorf("plan without a matching file: got %+v, want exit code 2", got)
	}
	awaitOutput(t, "first", "job", "logs", "-namespace", "team", "count")
	writeFile(t, filepath.Join(dir, "log"), "the second")
	awaitOutput(t, "the second", "job", "logs", "-namespace", "team", "count")

	path := <-paths
	resp, err := http.Get(os.Getenv("SHEAF_ADDR") + path)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	http.DefaultClient.CloseIdleConnections()
	if resp.StatusCode != http.StatusOK || !strings.HasSuffix(path, "region=us") {
		t.Errorf("GET %s: got status %d, want 200 from region us", path, resp.StatusCode)
	}

	const leapDay = "periodic {\ncron = \"0 3 29 2 *\"\n}"
	wantOutput(t, "next start", "job", "run", scriptJob(t, "leap", leapDay, "true"))
	wantOutput(t, "region us also keeps", "job", "run", scriptJob(t, "leap", "region = \"eu\"\n"+leapDay, "true"))
	wantOutput(t, "next start", "standing", "status", "-region", "eu", "leap")
}

// TestStandingFiles: so do its scripts, although its inputs are live.
func TestStandingFiles(t *testing.T) {
	startDev(t)
	dir := filepath.Dir(writeFile(t, filepath.Join(t.TempDir(), "n.sh"), "true"))
	job := writeFile(t, filepath.Join(dir, "p.hcl"), "job \"kept\" {\nperiodic {\ncron = \"0 3 29 2 *\"\n}\nshell = \"sh n.sh\"\n}\n")
	for _, args := range [][]string{{"job", "run", "-q", job}, {"standing", "status", "kept"}, {"standing", "start", "kept"}} {
		wantOutput(t, `every run reads file "n.sh" as uploaded`, args...)
	}
}
