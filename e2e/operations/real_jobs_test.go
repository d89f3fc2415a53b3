package operations

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// realJob is a recipe that only its real programs can check.
//
// Its archive in testdata/jobs begins with the script that follows it. The files below other/ are the same job with the tool that its
// users have today, and `other N` runs other/N. The remaining files are placed in the working directory.
type realJob struct {
	archive string
	machine func(t *testing.T, env ...string) target // nil if it needs no other machines
	swap    [2]string                                // text of the recipe and of the other tool, and its replacement
}

var (
	fewSeeds = [2]string{"2000", "20"}
	twoSlots = [2]string{" -done ", " -j 2 -done "}
)

// realJobs has the jobs by their section of the page.
var realJobs = map[string]realJob{
	"Transcode a tree of clips":       {archive: "clips", machine: withSSH},
	"Read scanned PDFs":               {archive: "scans"},
	"Cut a mosaic into tiles":         {archive: "tiles"},
	"Search a BLAST database":         {archive: "blast", machine: withSSH},
	"Compile and lint C":              {archive: "compile"},
	"Render reports":                  {archive: "reports"},
	"Search a grid with scikit-learn": {archive: "grid", machine: withSlurm},
	"Sum many tables with pandas":     {archive: "pandas", machine: withSSH},
	"Run many seeds on Slurm":         {archive: "seeds", machine: withSlurm, swap: fewSeeds},
	"Keep the login node free":        {archive: "requeue", machine: withSlurm, swap: fewSeeds},
	"Call variants on Slurm":          {archive: "variants", machine: withSlurm, swap: [2]string{"/data/", "$SHARED/"}},
	"Call a rate-limited API":         {archive: "api"},

	"Commit a change in many Git repositories": {archive: "commits", swap: twoSlots},
	"Load CSV files into PostgreSQL":           {archive: "postgres", swap: twoSlots},
}

// eachRealJob runs a subtest for the jobs that it wants.
func eachRealJob(t *testing.T, wants func(realJob) bool, test func(*testing.T, realJob, []block, *txtar.Archive)) {
	page, _ := readPage(t, recipesFile)
	sections := map[string][]block{}
	for _, b := range page {
		sections[b.section] = append(sections[b.section], b)
	}
	for section, job := range realJobs {
		if !wants(job) {
			continue
		}
		t.Run(section, func(t *testing.T) {
			archive, err := txtar.ParseFile("testdata/jobs/" + job.archive + ".txtar")
			if err != nil {
				t.Fatal(err)
			}
			test(t, job, sections[section], archive)
		})
	}
}

// TestRealJobs runs a recipe and the same job with the other tool, compares their results, and checks what the recipe's second run
// repeats. Without -conda it takes the jobs whose programs the other system tests need too.
func TestRealJobs(t *testing.T) {
	isInstalled := func(j realJob) bool {
		return *conda != "" || slices.Contains([]string{"api", "commits", "seeds", "requeue"}, j.archive)
	}
	eachRealJob(t, isInstalled, func(t *testing.T, job realJob, blocks []block, archive *txtar.Archive) {
		t.Parallel()
		job.follow(t, blocks, archive)
	})
}

// TestRecipesAreShort checks that no recipe is longer than the same job with the other tool.
func TestRecipesAreShort(t *testing.T) {
	eachRealJob(t, func(realJob) bool { return true }, func(t *testing.T, _ realJob, blocks []block, archive *txtar.Archive) {
		checkLength(t, blocks, archive)
	})
}

// checkLength compares the numbers of characters, without white space.
func checkLength(t *testing.T, blocks []block, archive *txtar.Archive) {
	t.Helper()
	length := func(text string) int { return len(strings.Join(strings.Fields(text), "")) }
	ours, theirs := 0, 0
	for _, b := range blocks {
		ours += length(b.text)
	}
	for _, f := range archive.Files {
		if strings.HasPrefix(f.Name, "other/") {
			theirs += length(string(f.Data))
		}
	}
	t.Logf("%d characters, and %d with the other tool", ours, theirs)
	if ours == 0 || theirs > 0 && ours > theirs {
		t.Errorf("got a recipe of %d characters, want at most the %d of the other tool", ours, theirs)
	}
}

func (j realJob) follow(t *testing.T, blocks []block, archive *txtar.Archive) {
	on := target{home: harness.TempDir(t), shared: harness.TempDir(t)}
	if j.machine != nil {
		on = j.machine(t)
	}
	packages := harness.TempDir(t)
	if err := os.CopyFS(filepath.Join(packages, "sheaf"), os.DirFS("../../python/sheaf")); err != nil {
		t.Fatal(err)
	}
	on.env, on.hasRealPrograms = append(on.env, "PYTHONPATH="+packages), true

	swap := func(text string) string {
		if j.swap[0] == "" {
			return text
		}
		return strings.ReplaceAll(text, j.swap[0], j.swap[1])
	}
	var script strings.Builder
	write := func(path, text string) {
		fmt.Fprintf(&script, "write %q <<'END OF FILE'\n%sEND OF FILE\n", path, swap(text))
	}
	for _, f := range archive.Files {
		write(strings.Replace(f.Name, "other/", "../other/", 1), string(f.Data))
	}
	var examples []string
	for _, b := range blocks {
		switch b.kind {
		case "sh":
			examples = append(examples, swap(b.text))
		case "python":
			write("recipe.py", b.text)
			examples = append(examples, "python3 recipe.py")
		default:
			write(b.file, b.text)
		}
	}
	script.Write(archive.Comment)
	on.follow(t, script.String(), examples...)
}
