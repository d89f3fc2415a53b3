package remote

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
)

var firstSeed = flag.Int("seed", 0, "the first seed of the differential test")

// Names of files and directories, as words of bash.
var (
	stems = []string{"plain", "'a b'", `"it's \"q\""`, `'$(touch hacked)'`, "-n", `$'new\nline'`, "Ärger", `$'\xff\xfe'`, "'[x]*'",
		"'${y}'",
		"x.y"}
	dirs = []string{"", "sub/", "'d e'/", "sub/deep/"}
)

// places are where the items are: commands that prepare the place, and the directory.
var places = []struct{ setup, dir string }{
	{"", "in"}, {"", "./in"}, {"echo in/ >> .gitignore", "in"}, {"", "../outside"}, {"mkdir ../outside; ln -s ../outside in", "in"},
	{"mkdir real; ln -s real in", "in"},
}

// sources give a command its items from the directory DIR. single means that {} is one file.
var sources = []struct {
	items  string
	single bool
}{
	{`agent run ON 'DIR/**/*.txt'`, true},
	{`agent run ON DIR/*.txt -j 2`, true},
	{`find DIR/ -name '*.txt' -print0 | sort -z | agent run ON -0`, true},
	{`agent run ON 'DIR/**/*.txt' -n 3`, false},
	{`agent run ON 'DIR/**/*.txt' -group-by '([0-9])\.txt' -uneven`, false},
}

// Commands for one file, and for any number of them.
var (
	singleCommands = []string{
		`-- 'tr a-z A-Z < {} > {.}.upper'`,
		`-- 'cat {.}.meta'`,
		`-- 'cat {.}.m*; echo more >> {.}.meta'`,
		`-- 'mkdir -p {.}.d/empty; cp {} {.}.d/copy; chmod +x {.}.d/copy; ln -s copy {.}.d/link'`,
		`-- 'cp {} ignored/copy-{#}'`,
		`-o out -- cp {} {out}`,
		`-o ../out -- 'cp {} {out.}.a; ln -sr tool {out.}.link'`,
		`-o out -- 'cp {} {out}/copy; mkdir {out}/empty'`,
		`-o out -- 'cat {} | (cd lib && cat > {out}.a && cat {out}.a)'`,
		`-- 'grep -c 3 {}'`,
		`-- 'echo {} {/} {//} {/.} {#}; chmod +x {}'`,
		`-- 'stat -c "%n %a %y" {} {//}/ attr attr/* attr/*/*; stat -c %a .; basename "$PWD"; umask'`,
		`-- 'chmod MODE {}; touch -d TIME {}; cp -a attr {.}.copy; mkdir -m MODE {.}.new; touch -d TIME {.}.new'`,
		`-o out -- 'cp -a attr {out}; echo > {out}/new; chmod MODE {out}/new; touch -d TIME {out}'`,
	}
	commands = []string{
		`-- wc -c`,
		`-- ./tool {}`,
		`-tag -- cat ignored/named {}`,
		`-with ignored -- 'cat ign""ored/$(echo named) {}'`,
		`-- 'cat ../sibling/* lib/link {}'`,
		`-- sed -i s/line/changed/ {}`,
		`-- 'cat {}; echo same > new/../same; mkdir -p __pycache__'`,
		`-o out -- 'cat {} > {out}/all'`,
		`-env A=b -env GREETING -- 'echo $A $GREETING $LC_ALL; shout {}'`,
	}
	// wholeCommands have other kinds of items.
	wholeCommands = []string{
		`agent run ON 'DIR/*/' -- 'find {} -name "*.txt" | sort | tee {}/list'`,
		`agent run ON -rows rows.csv -o out -- 'cat {file} ignored/{name}d > {out}; echo "{\"n\": {#}}"'`,
		`agent run ON -sweep a=1,2 -sweep f=ignored/named,lib/helper -o out -- 'cat {f} > {out}/{a}'`,
		`printf '%s\n' 'cat ignored/named' 'echo 2 > two' | agent run ON -- {}`,
		`agent run ON big.csv -pipe -max-bytes 2K -- 'sed -n "1p;\$p"'`,
		`gzip < big.csv | agent run ON -pipe -records lines -max-bytes 2K -o out -- 'wc -l > {out}'`,
		`agent run ON big.csv -records csv -max-bytes 2K -- 'wc -l < {} > {.}.count'`,
		`agent run ON -- 'sort -r | tee sorted; ./tool ignored/named' < big.csv`,
		`agent run ON -- 'ls -t attr; chmod u+w attr/[df]1; echo > attr/f1; echo > attr/d1/new; chmod MODE attr/f1 attr/d1/new
			chmod go-w attr/f2; chmod +x attr/d2/f; chmod MODE attr/d1; touch -d TIME attr/d2; touch -hd TIME attr/link'`,
		`agent run ON -- 'basename "$(pwd -P)"; [ "$(basename "$(cd ..; pwd -P)")" = "$(cat ../sibling/.parent)" ] && echo same
			echo >> lib/helper; rm $(mktemp -p new)'`,
	}
)

// drawn matches the words that stand for random values. MODE has any permissions; MODE600 has at least those.
var drawn = regexp.MustCompile(`MODE([0-7]{3})?|TIME`)

// attributes gives the tree old times, and adds entries with any permissions that let their owner read them.
const attributes = `mkdir -p attr/d{1,2}; touch attr/f{1,2} attr/d{1,2}/f; ln -s f1 attr/link
	find .. -mindepth 1 -exec touch -hd TIME {} +; touch .; chmod MODE700 . DIR/ DIR/sub attr
	touch -d TIME attr/d1 DIR/sub; touch -d TIME attr/d2; touch -d TIME attr/f1; touch -hd TIME attr/link
	chmod MODE400 attr/f1 attr/d2/f; chmod MODE400 attr/f2 attr/d1/f; chmod MODE500 attr/d1; chmod MODE500 attr/d2`

// draw replaces the matches of drawn.
func draw(r *rand.Rand, script string) string {
	return drawn.ReplaceAllStringFunc(script, func(word string) string {
		if word == "TIME" {
			return fmt.Sprintf("@%d.%09d", 1+r.IntN(1e9), r.IntN(1e9))
		}
		required, _ := strconv.ParseInt(word[len("MODE"):], 8, 0) // 0 without digits
		return fmt.Sprintf("%03o", int(required)|r.IntN(0o1000))
	})
}

// randomScript returns a script that creates a tree, runs a command with ON among its flags, and lists the tree.
func randomScript(seed int) string {
	r := seeded.Rand(uint64(seed), 0)
	pick := func(list []string) string { return list[r.IntN(len(list))] }
	place := places[r.IntN(len(places))]
	workDir := pick(slices.DeleteFunc(slices.Clone(stems), func(s string) bool { return strings.Contains(s, `\xff`) })) // jobs are UTF-8
	lines := []string{"cd ..; mv work ./" + workDir + "; cd ./" + workDir + "; umask " + pick([]string{"022", "022", "002", "077", "027"}),
		place.setup, `mkdir -p lib new ignored ../sibling DIR/sub/deep DIR/'d e'
		printf 'ignored/\n*.meta\n' >> .gitignore; echo named > ignored/named; echo sibling > ../sibling/file
		echo 'show() { cksum "$@"; }' > lib/helper; ln -s helper lib/link
		printf '#!/bin/sh\n. lib/$(echo helper); show "$@"' > tool; chmod +x tool
		printf 'file,name\nlib/helper,name\nignored/named,name\n' > rows.csv; { echo a,b; seq -f '%g,x' 1000; } > big.csv
		export GREETING=hello; shout() { cat "$@" | tr a-z A-Z; }; export -f shout
		basename "$(cd ..; pwd -P)" > ../sibling/.parent`}
	for i := range 2 + r.IntN(5) {
		name := "DIR/" + pick(dirs[:min(i+1, len(dirs))]) + pick(stems) + fmt.Sprint(10*i+r.IntN(3))
		lines = append(lines, fmt.Sprintf("seq -f 'line %%g' %d > %s.txt; echo %d > %[2]s.meta", []int{0, 2, 5, 30000}[r.IntN(4)], name, i))
		if r.IntN(2) == 0 {
			lines = append(lines, "chmod MODE600 "+name+".txt")
		}
	}
	// Consecutive seeds go through all commands.
	source := sources[r.IntN(len(sources))]
	command := ""
	switch n := seed % (len(singleCommands) + len(commands) + len(wholeCommands)); {
	case n < len(singleCommands):
		for !source.single {
			source = sources[r.IntN(len(sources))]
		}
		command = source.items + " " + singleCommands[n]
	case n < len(singleCommands)+len(commands):
		command = source.items + " " + commands[n-len(singleCommands)]
	default:
		command = wholeCommands[n-len(singleCommands)-len(commands)]
	}
	lines = append(lines, attributes, command+"; echo exit code $?",
		`rm -rf __pycache__; touch .; cd ..; rm -rf home tmp; : > sibling/.parent
		find . -printf '%p %y %m %l' \( -newermt 2020-01-01 -o -printf ' %T@' \) -printf '\n' | sort
		find . -type f -exec cksum {} + | sort`)
	return strings.ReplaceAll(draw(r, strings.Join(lines, "\n")), "DIR", place.dir)
}

// testDifferential runs random commands on random trees, here and on the cluster. Stdout, exit code and tree must be the same,
// with all permissions and all times that are not of today.
func (s *site) testDifferential(t *testing.T) {
	all := len(singleCommands) + len(commands) + len(wholeCommands)
	count := harness.Scale(all, 20*all)
	for i := range count {
		seed := *firstSeed + i
		if s.uid == 0 { // other seeds, and in the short form a third as many
			if seed += count; !harness.Long && i%3 != 0 {
				continue
			}
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			script := randomScript(seed)
			want, localStderr := s.shell(t, s.newDir(t, s.home), strings.Replace(script, " ON ", " ", 1))
			if !strings.Contains(want, "exit code 0") && !strings.Contains(script, "grep -c") {
				t.Fatalf("%s\ngot\n%s%s\nwant success on this machine", script, want, localStderr)
			}
			if got, stderr := s.shell(t, s.newDir(t, s.home), strings.Replace(script, " ON ", " -on cluster ", 1)); got != want {
				t.Errorf("%s\n%s\nstderr:\n%s", script, difference(got, want), stderr)
			}
		})
	}
}

// difference shows the first lines that differ.
func difference(got, want string) string {
	start := 0
	for i := 0; i < min(len(got), len(want)) && got[i] == want[i]; i++ {
		if got[i] == '\n' {
			start = i + 1
		}
	}
	return fmt.Sprintf("got\n%.500s\nwant\n%.500s", got[start:], want[start:])
}
