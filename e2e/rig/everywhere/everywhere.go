// Package everywhere is a table of features against targets: each job must give the same result on all of them. The rows are the files
// of testdata. The suites that own the machines add the columns.
//
// A row is a txtar archive. Its comment is a script for bash, which has the function job_run and must print the file "want". REGISTRY in
// a file stands for the registry that has [Images]. A line "# except COLUMN: REASON" states a difference that the manual lists.
package everywhere

import (
	"embed"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

//go:embed testdata
var rows embed.FS

// prelude defines job_run, which runs job.hcl and prints its outputs, and has_secret, which gives it a secret.
const prelude = `job_run() {
	rm -rf result; run_on_target "${secret[@]}" "$@" job.hcl -o result > ../stdout 2> ../stderr || { echo exit $?; cat ../stderr >&2; }
	find result -mindepth 3 -type f -path 'result/outputs/*' 2> /dev/null | LC_ALL=C sort | while read -r f; do
		sed "s|^|${f#result/outputs/}: |" "$f"
	done
}
has_secret() {
	printf %s "$2" > ../secret; chmod 644 ../secret
	if [ -n "${is_standing:-}" ]; then agent secret put $1 < ../secret >&2; else secret=(-secret $1=../secret); fi
}
`

// Column is a target.
type Column struct {
	Name     string
	Registry string
	// OnlyImages leaves out the rows without a container, if the column differs from another only in its runtime.
	OnlyImages bool
	// Dir returns a new directory for a row. The row also writes to its parent.
	Dir func(*testing.T) string
	// Run runs a script in that directory, and returns its stdout. It must first define run_on_target, and set is_standing for a
	// standing cluster.
	Run func(t *testing.T, dir, script string) string
}

// Test runs all rows in a column.
func (c Column) Test(t *testing.T) {
	names, _ := fs.Glob(rows, "testdata/*.txtar") // the pattern is valid
	for _, name := range names {
		data, _ := rows.ReadFile(name) // it is embedded
		text := string(data)
		isLeftOut := c.OnlyImages && !strings.Contains(text, "REGISTRY") || strings.Contains(text, "# except "+c.Name+":")
		if !isLeftOut {
			row := txtar.Parse([]byte(strings.ReplaceAll(text, "REGISTRY", c.Registry)))
			t.Run(strings.TrimSuffix(filepath.Base(name), ".txtar"), func(t *testing.T) { c.testRow(t, row) })
		}
	}
}

func (c Column) testRow(t *testing.T, row *txtar.Archive) {
	dir, want := c.Dir(t), ""
	for _, f := range row.Files {
		if f.Name == "want" {
			want = string(f.Data)
		} else {
			harness.WriteFile(t, filepath.Join(dir, f.Name), string(f.Data))
		}
	}
	if got := c.Run(t, dir, prelude+string(row.Comment)); got != want {
		stderr, _ := os.ReadFile(filepath.Join(dir, "../stderr")) // the script may have failed earlier
		t.Errorf("got\n%swant\n%sthe last command printed\n%s", got, want, stderr)
	}
}

// Images returns the images that the rows name. "python" has bash, a user other than root, a WORKDIR and an entrypoint. "posix" has only
// busybox, and no home.
func Images(t testing.TB) map[string]containerdtest.Image {
	python := containerdtest.Python(t)
	python.User, python.Dir, python.Entrypoint = "1000:1000", "/app", []string{"false"}
	python.Passwd, python.Files["home/app/.profile"] = "app:x:1000:1000::/home/app:/bin/sh\n", nil
	posix := containerdtest.Busybox(t)
	for _, applet := range strings.Fields("cp find grep mkdir rm sort tr") {
		python.Links["bin/"+applet], posix.Links["bin/"+applet] = "busybox", "busybox"
	}
	return map[string]containerdtest.Image{"python": python, "posix": posix}
}

// BuildExample returns the directory for $WASM_EXAMPLE.
func BuildExample(t testing.TB) string {
	dir := harness.TempDir(t)
	if err := os.CopyFS(dir, os.DirFS("../../examples/wasm")); err != nil {
		t.Fatal(err)
	}
	build := exec.Command("go", "build", "-o", dir+"/task.wasm", "../../examples/wasm")
	build.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the module: %v\n%s", err, out)
	}
	return dir
}
