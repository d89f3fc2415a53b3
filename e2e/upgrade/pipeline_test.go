package upgrade

import (
	"maps"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/level"
)

// pipelineFile has no scripts and names no file of the node: an upgrade may repeat a job if the release compared such files.
const pipelineFile = `
job "upper" {
  input "in" { source = "in" }
  split { glob = "*.txt" }
  shell = <<-EOT
    read -r name < ${item.path}
    echo $name >> "$CONTROL/calls"
    if [ -e "$CONTROL/fail-$name" ]; then exit 1; fi
    echo $${name^^} > words/${item.name}
    echo "converted $name"
  EOT
  output "words" {}
}

job "join" {
  input "words" { source = "job://upper/words" }
  shell = <<-EOT
    echo join >> "$CONTROL/calls"
    cat words/* > all/all.txt
    echo joined
  EOT
  output "all" {}
}
`

const (
	runPipeline    = "agent run words.hcl -o out"
	pipelineStdout = "converted a\nconverted b\nconverted c\njoined\n"
)

// pipelineOutputs are those of pipelineFile for threeFiles, by their paths below -o.
var pipelineOutputs = map[string]string{
	"upper/words/1.txt": "A\n",
	"upper/words/2.txt": "B\n",
	"upper/words/3.txt": "C\n",
	"join/all/all.txt":  "A\nB\nC\n",
}

// TestPipelinesStayReusable: this version reuses the partitions that a release has run for `agent run FILE`, and can tell the files
// that the release wrote to -o from the user's.
func TestPipelinesStayReusable(t *testing.T) {
	all := []string{"a", "b", "c", "join"}
	scenarios := map[string]func(*project){
		"finished": func(p *project) {
			p.check(runPipeline, outcome{calls: all, stdout: pipelineStdout})
			p.upgrade()
			p.check("agent job logs last/0 | grep -o joined", outcome{stdout: "joined\n"})
			p.check("agent run words.hcl -o other", outcome{stdout: pipelineStdout})
			p.checkPipelineOutputs("other", pipelineOutputs)
			p.check(runPipeline, outcome{stdout: pipelineStdout})
			p.checkPipelineOutputs("out", pipelineOutputs)
		},
		"failed": func(p *project) {
			p.checkFailure(runPipeline, "b", outcome{calls: []string{"a", "b", "c"}, code: exitTasksFailed})
			p.upgrade()
			p.check(runPipeline, outcome{calls: []string{"b", "join"}, stdout: pipelineStdout})
			p.checkPipelineOutputs("out", pipelineOutputs)
		},
		"changed inputs and outputs": func(p *project) {
			p.check(runPipeline, outcome{calls: all, stdout: pipelineStdout})
			p.upgrade()
			p.shell("echo x >in/2.txt; rm in/3.txt")
			p.shell("echo edited >out/join/all/all.txt; echo mine >out/upper/words/notes")
			p.check(runPipeline, outcome{calls: []string{"x", "join"}, stdout: "converted a\nconverted x\njoined\n"})
			// The release's 2.txt is replaced and its 3.txt is removed. Only the edited file is moved aside.
			p.shell(`[ "$(cat out/*/.sheaf-kept-files/*/*/*)" = edited ]; rm -r out/join/.sheaf-kept-files`)
			p.checkPipelineOutputs("out", map[string]string{
				"upper/words/1.txt": "A\n",
				"upper/words/2.txt": "X\n",
				"upper/words/notes": "mine\n",
				"join/all/all.txt":  "A\nX\n",
			})
		},
	}
	files := map[string]string{"words.hcl": pipelineFile}
	maps.Copy(files, threeFiles)
	eachLocalRelease(t, func(t *testing.T, from *release) {
		for name, scenario := range scenarios {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				scenario(newProject(t, from, files))
			})
		}
	})
}

// checkPipelineOutputs checks the files in a pipeline's -o, apart from Sheaf's records of them.
func (p *project) checkPipelineOutputs(dir string, want map[string]string) {
	p.t.Helper()
	got := map[string]string{}
	for path, content := range p.readFiles(dir) {
		if !strings.HasSuffix(path, "/manifest.json") {
			got[strings.TrimPrefix(path, dir+"/")] = content
		}
	}
	if !maps.Equal(got, want) {
		p.t.Fatalf("got files %q in %s, want %q", got, dir, want)
	}
}

// TestRemotePipelinesStayReusable: the same holds for the state of a temporary cluster.
func TestRemotePipelinesStayReusable(t *testing.T) {
	const command = runPipeline + " -on ssh:local -env CONTROL"
	files := map[string]string{"words.hcl": pipelineFile}
	maps.Copy(files, threeFiles)
	eachReleaseSince(t, level.Slices, func(t *testing.T, from *release) {
		p := newProject(t, from, files)
		p.checkFailure(command, "b", outcome{calls: []string{"a", "b", "c"}, code: exitTasksFailed})
		p.upgrade()
		p.check(command, outcome{calls: []string{"b", "join"}, stdout: pipelineStdout})
		p.checkPipelineOutputs("out", pipelineOutputs)
	})
}
