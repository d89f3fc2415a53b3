package parallel

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
)

var (
	firstSeed = flag.Uint64("seed", 1, "seed of the first random comparison")
	seedCount = flag.Int("seeds", 0, "number of random comparisons; default: a few")
)

// nobody is the user who runs the random comparisons if the tests have root.
const nobody = 65534

// comparison is a tree of files, and the same command for both tools.
type comparison struct {
	*rand.Rand
	files        map[string]string
	ours, theirs string
	ordered      bool
}

func (c *comparison) pick(choices ...string) string { return choices[c.IntN(len(choices))] }

func (c *comparison) name() string {
	name := ""
	for range 1 + c.IntN(3) {
		name += c.pick("a", "B", "7", " ", "'", `"`, `\`, "-", "--help", "*", "?", "[a]", "~", "#", "&", ";", "|", "é", "\xff", "\n",
			"$HOME",
			"$(touch code)", "`touch code`", "{a,b}", "x.y")
	}
	return name
}

func quote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

func newComparison(seed uint64) *comparison {
	c := &comparison{Rand: seeded.Rand(seed, 0), files: map[string]string{"in/top.txt": "1\n", "in/.hidden.txt": "2\n"}}
	dirs := []string{"in/", "in/sub dir/", "in/-a/$(b)/"}
	for i := range 2 + c.IntN(8) {
		c.files[c.pick(dirs...)+c.name()+fmt.Sprint(i)+c.pick(".txt", ".txt", ".tar.txt", ".bin")] = strings.Repeat(c.name()+"\n",
			c.IntN(4))
	}
	var items, theirItems, feed string
	ours, theirs := []string{"agent run"}, []string{"parallel -k -0"}
	switch c.IntN(4) {
	case 0:
		items, theirItems = `'in/**/*.txt'`, "::: in/**/*.txt"
	case 1:
		items, theirItems = "in/**/*.txt", "::: in/**/*.txt"
	case 2:
		items, feed = "-0", "find in -type f -print0 | sort -z | "
	default:
		c.withValues()
		return c
	}
	if c.ordered = c.IntN(4) > 0; !c.ordered {
		ours = append(ours, "-unordered")
	}
	if jobs := c.pick("", "-j1", "-j 5"); jobs != "" {
		ours, theirs = append(ours, jobs), append(theirs, jobs)
	}
	command, theirCommand := "", ""
	switch kind := c.IntN(6); kind {
	case 0: // batches; with several jobs, parallel would spread the last one among them
		n := fmt.Sprint("-n ", 2+c.IntN(3))
		ours, theirs = append(ours, n), append(theirs, n, "-X -j1")
		command = c.pick("wc -l", "cat {}", `printf '<%s>\n' x{/}y {#}`,
			quote("cat {} | wc -c"), quote(`for f in {}; do wc -c < "$f"; done`))
	case 1:
		script := c.pick("tr a-z A-Z < {} > {out}", "cp {} {out}.bak; wc -c < {}", "wc -l < {} > {out.}.n")
		ours, command = append(ours, "-o out"), quote(script)
		theirCommand = quote("mkdir -p out/{=s:^in/::;s:[^/]*$::=}; " +
			strings.NewReplacer("{out}", "out/{=s:^in/::=}", "{out.}", `out/{=s:^in/::;s:\.[^/.]*$::=}`).Replace(script))
	case 2, 3:
		command = c.pick("wc -c", "gzip -n {}", "rm {}", "mv {} {.}.new", "cp {} {//}/copy-{/}", "grep -c a {}",
			`printf '<%s>\n' {} {.} {/} {//} {/.} {#}`, `awk '{print NR ":" $0}' {}`)
	default:
		script := c.pick("sort {} | uniq -c > {.}.count", `printf '<%s>\n' "$(wc -c < {})" {/.}`, "test -s {} && cat {}", "echo {#} >> {}",
			"cat {} | wc -l", `f={/}; echo "${#f}" $(( {#} * 2 ))`)
		// Only Sheaf gives a placeholder in quotes the same meaning.
		command, theirCommand = quote(strings.ReplaceAll(script, " {}", c.pick(" {}", ` "{}"`, " '{}'"))), quote(script)
		command = c.pick("", "sh -c ", "bash -c ") + command
	}
	if theirCommand == "" {
		if theirCommand = command; !strings.HasPrefix(command, "'") {
			theirCommand = quote(command)
		}
	}
	c.ours = feed + strings.Join(append(ours, items, "--", command), " ")
	c.theirs = feed + strings.Join(append(theirs, theirCommand, theirItems), " ")
	return c
}

// withValues compares sweeps and lines.
func (c *comparison) withValues() {
	value := func() string { return "v" + strings.NewReplacer("\n", "", "\xff", "").Replace(c.name()) }
	c.ordered = true
	if c.IntN(2) == 0 {
		c.files["list"] = value() + "\n" + value() + "\n-n\n" + value()
		command := c.pick(`printf '<%s>\n' {} {#}`, `printf '<%s>\n' {1}{.}`, `printf '<%s>\n' {/} > {#}.out`)
		c.ours, c.theirs = "agent run -- "+quote(command)+" < list", "parallel -k "+quote(command)+" < list"
		return
	}
	a, b := value(), value()
	field := func(s string) string { return `"` + strings.ReplaceAll(s, `"`, `""`) + `"` }
	command := quote(c.pick(`printf '<%s>\n' {2} {1} {1.}`, `printf '<%s>\n' {}`, `echo $(( {2} + {#} )) {1} > {#}.out`))
	c.ours = fmt.Sprintf("agent run -sweep %s -sweep n=1..3 -- %s", quote("s="+field(a)+","+field(b)), command)
	c.theirs = fmt.Sprintf("parallel -k %s ::: %s %s ::: 1 2 3", command, quote(a), quote(b))
}

// run runs one of the commands in a new tree, without root.
func (c *comparison) run(t *testing.T, command string) result {
	t.Helper()
	dir := harness.TempDir(t)
	for name, content := range c.files {
		path := filepath.Join(dir, "work", name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		harness.WriteFile(t, path, content)
	}
	command = fmt.Sprintf("HOME=%[1]s XDG_STATE_HOME=%[1]s TMPDIR=%[1]s bash -O globstar -c %s", quote(dir), quote(command))
	if os.Geteuid() == 0 {
		command = fmt.Sprintf("chown -R %[1]d .. && setpriv --reuid %[1]d --regid %[1]d --clear-groups env %s", nobody, command)
	}
	r := runIn(t, filepath.Join(dir, "work"), command)
	if !c.ordered {
		slices.Sort(r.printed)
	}
	return r
}

// TestRandomCommands: `agent run` and GNU parallel print the same, leave the same files, and fail for the same commands.
func TestRandomCommands(t *testing.T) {
	count := *seedCount
	if count == 0 {
		count = harness.Scale(24, 300)
	}
	for i := range uint64(count) {
		t.Run(fmt.Sprint("seed=", *firstSeed+i), func(t *testing.T) {
			t.Parallel()
			c := newComparison(*firstSeed + i)
			theirs, ours := c.run(t, c.theirs), c.run(t, c.ours)
			if theirs.failed != ours.failed || !slices.Equal(theirs.printed, ours.printed) || !slices.Equal(theirs.files, ours.files) ||
				len(theirs.printed)+len(theirs.files) == 0 {
				t.Errorf("got, of %s\n%s\n\nwant, of %s\n%s", c.ours, ours, c.theirs, theirs)
			}
		})
	}
}
