package resume

import (
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/needs"
)

// variantCalling has the five stages of such a pipeline, with stand-ins that read and write the same kinds of files.
const variantCalling = `exec < /dev/null
run() { agent run -resume -portable -prune -ignore $CALLS "$@"; }
run -o index -- 'echo index >> $CALLS; md5sum < ref.fa > {out}/ref.bwt'
run 'reads/*.fq' -o trimmed -- 'echo trim {/} >> $CALLS; cut -c 1-8 {} > {out}'
run 'trimmed/*.fq' -o bams -- 'echo align {/} >> $CALLS; cat index/ref.bwt {} | sort > {out.}.bam'
run -o calls -- 'echo call >> $CALLS; cat ref.fa bams/*.bam | grep -a read > {out}/all.vcf'
run -o report -- 'echo report >> $CALLS; wc -l < calls/all.vcf > {out}/summary'
`

func (p *project) wantCalls(line string, want ...string) {
	p.t.Helper()
	if got := p.mustRun(line).calls; !slices.Equal(got, want) {
		p.t.Fatalf("got the calls %q, want %q", got, want)
	}
}

func TestVariantCallingScript(t *testing.T) {
	t.Parallel()
	p := newProject(t, map[string]string{"reads/a.fq": "read a\n", "reads/b.fq": "read b\n", "pipeline.sh": variantCalling})
	p.wantCalls("truncate -s 17M ref.fa; . pipeline.sh", "align a.fq", "align b.fq", "call", "index", "report", "trim a.fq", "trim b.fq")
	p.wantCalls("find . -type f -exec touch {} +; . pipeline.sh")
	p.wantCalls("mv ../work ../moved; cd ../moved; . pipeline.sh")

	p.dir = p.root
	const colleague = "export HOME=$PWD/colleague; cd colleague/study; "
	p.wantCalls("umask 077; mkdir colleague; cp -r moved colleague/study; " + colleague + ". pipeline.sh")
	p.wantCalls(colleague+"rm reads/b.fq; . pipeline.sh; [ $(cat report/summary) = 1 ]", "call", "report")
	// An edit of a large file that keeps its size and its time, and that no sample covers.
	p.wantCalls(colleague+"cp -p ref.fa ../old; printf x | dd of=ref.fa bs=1 seek=100000 conv=notrunc; touch -r ../old ref.fa; "+
		". pipeline.sh", "align a.fq", "call", "index")
}

func TestSiteInFreshClone(t *testing.T) {
	needs.Programs(t, "git")
	t.Parallel()
	p := newProject(t, map[string]string{"pages/a.md": "a\n", "pages/b.md": "b\n", "layout": "top\n", ".gitignore": "site\n",
		"build.sh": `agent run -resume -portable -prune 'pages/*.md' -o site -- \
			'echo {/} >&2; cat layout {} > {out.}.html' 2>&1 | awk '{ print > "/dev/stderr" } /^..md$/' > $CALLS`})
	p.wantCalls(`. build.sh; tar -cf ../cache.tar site
		git init -q; git add .; git -c user.name=a -c user.email=a@example.com commit -qm a`, "a.md", "b.md")
	const runner = `export HOME=$(mktemp -d) CI=true; git clone -q . ~/repo; cache=$PWD/../cache.tar; cd ~/repo; tar -xmf $cache; `
	p.wantCalls(runner + "sum=$(cat site/.sheaf-state/* | md5sum); . build.sh; [[ $(cat site/.sheaf-state/* | md5sum) = $sum ]]")
	p.wantCalls(runner + `rm pages/b.md; . build.sh; [ "$(find . -name '*.html')" = ./site/a.html ]`)
	p.wantCalls(runner+"echo edit > site/a.html; . build.sh", "a.md")
}

// resumeAs defines run, which resumes a command on both items, and r, which prints the tally of that. It runs the command once.
func resumeAs(flags, command string) string {
	if strings.Contains(flags, "-pipe") { // such a command has no placeholder
		command = "echo ran:piece >&2; " + command
	} else {
		command = announce + command
	}
	return `run() { agent run 'c/?' -j 1 -resume ` + flags + ` "$@" -- '` + command + `'; }; r() { run "$@" 2>&1 | ` + tally + `; }; ` +
		`[[ $(r) = [12]' to run: '* ]]; `
}

const (
	rename   = "mv ../work ../moved; cd ../moved; "
	copyAway = "mkdir -p ~/other/deep; cp -r . ~/other/deep/copy; export HOME=~/other; cd ~/deep/copy; "
)

func TestRenames(t *testing.T) {
	plain := resumeAs("-o o", "cp {} {out}")
	runScripts(t, map[string]script{
		"there and back": {line: plain + rename + "r; mv ../moved ../work; cd ../work; r", stdout: none + none},
		"parent":         {line: "mkdir -p p/q; mv c p/q; cd p/q; " + plain + "cd ../..; mv p r; cd r/q; r", stdout: none},
		"link left":      {line: plain + rename + "ln -s moved ../work; r", stdout: none},
		"copied back":    {line: plain + rename + "cp -a . ../work; r; cd ../work; r", stdout: both + none},
		"old path reused": {line: plain + rename + "r; mkdir ../work; cp -a c o ../work; cd ../work; r; r; cd ../moved; r",
			stdout: none + both + none + none},
		"by hand":          {line: plain + "cp -a . ../copy; cd ../copy; agent state move ../work; r", stdout: none},
		"by hand, unknown": {line: "exits 2 agent state move ../nowhere", want: "no state belongs"},
		"by hand, with other times": {line: resumeAs("", "sed -i s/^/x/ {}") + "cp -r . ../copy; cd ../copy; agent state move ../work; " +
			"r; cat c/a .sheaf-replaced-*/c/a", stdout: both + "xx1\nx1\n"},
		"by hand, too late": {line: plain + "cp -a . ../copy; cd ../copy; r; exits 2 agent state move ../work", stdout: both,
			want: "agent state remove"},
		"dry run": {line: plain + rename + "r -dry-run; r", stdout: none + none},
		"outside file stays": {line: "echo 1 >~/k; echo 'cat ~/k' >s; " + resumeAs("", "sh s {}") + "mkdir ~/d; mv ../work ~/d; r; " +
			"echo 2 >~/k; r", stdout: none + both},
		"another outside file": {line: "echo 1 >../k; echo 'cat ../k' >s; " + resumeAs("", "sh s {}") +
			"mkdir ~/d; echo 2 >~/d/k; mv ../work ~/d; cd ~/d/work; r", stdout: both},
		"sought in parents": {line: "echo 'cat ../k || true' >s; " + resumeAs("", "sh s {}") +
			"mkdir -p ~/d/e; mv ../work ~/d/e; cd ~/d/e/work; r; touch ~/d/k; r", stdout: none + both},
		"mention in an output":   {line: resumeAs("-o o", "[ {/} = b ] || pwd >{out}") + rename + "r; r", stdout: onlyA + none},
		"mention in stdout":      {line: resumeAs("", "realpath {}") + rename + "r", stdout: both},
		"mention in a link":      {line: resumeAs("-o o", "ln -s $PWD/{} {out}") + rename + "r", stdout: both},
		"mention through a link": {line: "ln -s . ~/l; cd ~/l/work; " + resumeAs("", "echo $PWD/{}") + rename + "r", stdout: both},
		"only copies, and the old name again": {line: "agent run 'c/?' -o o -- mv {} {out}; " + rename +
			"mkdir ../work; cd c; echo 3 >a; " +
			"agent run a -o ../o -- cp {} {out}; cat ../o/.sheaf-replaced-*/a", stdout: "1\n"},
		"mention and a row's edit": {line: "printf 'f\\nc/a\\n' >t.csv; r() { agent run -resume -rows t.csv -- 'pwd | tee -a {f}' " +
			">/dev/null; }; " +
			"r; " + rename + "r; wc -l <c/a", stdout: "2\n"},
		"seen from outside": {line: "agent run -resume 'c/?' -o o -- mv {} {out}; cd ..; mv work moved; agent why -t {{.items}} " +
			"moved/o/b; " +
			"echo 3 >a; agent run a -o moved/o -- cp {} {out}; cat moved/o/.sheaf-replaced-*/a", stdout: "[c/b]\n1\n"},
		"longer name":         {line: resumeAs("", "echo ${PWD}s {}") + rename + "r", stdout: none},
		"mention in an input": {line: "pwd >k; " + resumeAs("", "wc k {}") + rename + "r", stdout: none},
		"mention and an edit": {line: resumeAs("", "pwd | tee -a {}") + rename + "r; wc -l <c/a", stdout: none + "2\n"},
		"only copies": {line: "agent run 'c/?' -o o -- mv {} {out}; " + rename + "echo 3 >c/a; agent run c/a -o o -- cp {} {out}; " +
			"cat o/.sheaf-replaced-*/a", stdout: "1\n"},
		"pipeline": {line: `echo 'job "j" {
				input "i" { source = "./c" }
				split { glob = "*" }
				shell = "od -N 8 /dev/urandom"
			}' >p.hcl; agent run p.hcl >first; ` + rename + "agent run p.hcl | cmp first"},
	})
}

func TestPortable(t *testing.T) {
	needs.Programs(t, "zstd")
	copying := resumeAs("-portable -o o", "cp {} {out}")
	editing := resumeAs("-portable", "sed -i s/^/x/ {}")
	const record = "f=$(echo o/.sheaf-state/*); "
	// noSecrets searches the record, also decompressed. The name of an item shows that the search can find anything.
	const noSecrets = "tail -c +16 .sheaf-state/* | zstd -d >~/plain; grep -aq c/a ~/plain; " +
		"exits 1 grep -aF -e first-secret -e second-secret -e other-secret -e API_KEY -e 'cat {}' ~/plain .sheaf-state/*; "
	// rejected checks that a changed record is an error here and in a copy, and that neither changes anything.
	rejected := func(change string) string {
		return copying + record + change + "; rm o/a; sum() { cat $f ~/.local/state/sheaf/runs/*/journal | md5sum; }; s=$(sum); " +
			"exits 2 run; [[ $(sum) = $s && ! -e o/a ]]"
	}
	runScripts(t, map[string]script{
		"after a plain run": {line: resumeAs("-o o", "cp {} {out}") + "r -portable; " + copyAway + "r -portable", stdout: none + none},
		"another -o":        {line: copying + "mv o p; r -o p; echo 3 >p/a; r -o p", stdout: none + onlyA},
		"executable bits":   {line: copying + "chmod -x c/a; chmod g+w c/b; r; chmod -x o/b; r; r", stdout: onlyA + onlyB + none},
		"pinned in a copy":  {line: editing + copyAway + "touch c/*; r -rerun; cat c/a", stdout: none + "x1\n"},
		"pinned, and chmod by a task": {line: resumeAs("-portable", "sed -i s/^/x/ {}; chmod -R a+r c; cat c/a >/dev/null") + copyAway +
			"echo 3 >c/c; r; r; cat c/a", stdout: onlyC + none + "x1\n"},
		"pinned, and away": {line: editing + "mv c/a ~; r; mv ~/a c; " + copyAway + "r; cat c/a", stdout: none + none + "x1\n"},
		"pinned, and unreadable": {line: editing + copyAway + "chmod 0 c/a; exits 3 r; chmod 644 c/a; r; cat c/a",
			stdout: onlyA + none + "x1\n"},
		"pinned, and an older record": {line: editing + "cp -r .sheaf-state ~/old; echo 3 >c/c; r; cp ~/old/* .sheaf-state; " +
			"exits 2 run; cat c/c", stdout: onlyC + "x3\n", want: "would run again"},
		"corrupt state": {line: editing + "for f in journal contents; do : >$(echo ~/.local/state/sheaf/runs/*/$f); r; done",
			stdout: none + none},
		"-o behind a link": {line: "mkdir ~/o; ln -s ~/o o; exits 2 agent run 'c/?' -resume -portable -prune -o o -- cp {} {out}",
			want: "only another checkout"},
		"only copies in a copy": {line: resumeAs("-portable -o o", "mv {} {out}") + copyAway +
			"echo 3 >c/a; agent run c/a -o o -- cp {} {out}; cat o/.sheaf-replaced-*/a", stdout: "1\n"},
		"untraced": {line: "echo 'cat $1' >s.sh; echo >t.sh; " + resumeAs("-portable -no-trace", "sh s.sh {}") + copyAway +
			"r; touch t.sh; r; echo 1 >t.sh; r", stdout: none + none + both},
		"older script in a clone": {line: "echo >t.sh; cp -r . ../old; echo 1 >t.sh; " + resumeAs("-portable -no-trace", "cat {}") +
			"cp -r .sheaf-state ../old; cd ../old; r", stdout: both},
		"pieces": {line: resumeAs("-portable -pipe", "cat") + copyAway + "r", stdout: none},
		"home": {line: "echo 1 >~/k; " + resumeAs("-portable", "cat ~/k {}") + "k=~/k; " + copyAway + "cp $k ~; r; echo 2 >~/k; r",
			stdout: none + both},
		"original removed": {line: "mkdir p; mv c p; cd p; echo 1 >../k; echo 'cat ../k' >s; " + resumeAs("-portable", "sh s {}") +
			"cp -r ../../work ../../copy; cd ../../copy/p; r; rm -r ../../work; r", stdout: none + none},
		"input leads to the original": {line: `echo 1 >k; echo "cat $PWD/k" >s; ` + resumeAs("-portable", "sh s {}") + copyAway + "r",
			stdout: both},
		"input leads there through the home": {line: "echo 1 >k; echo 'cat ~/work/k' >s; " + resumeAs("-portable", "sh s {}") +
			"cp -r . ../copy; cd ../copy; r", stdout: both},
		"variable leads there": {line: "echo 1 >k; export K=$PWD/k; echo 'cat $K' >s; " + resumeAs("-portable", "sh s {}") +
			"cp -r . ../copy; cd ../copy; r", stdout: both},
		"edit in a copy": {line: copying + copyAway + "echo 3 >o/a; agent run 'c/?' -o o -- 'tac {} {} >{out}'; cat o/.sheaf-replaced-*/*",
			stdout: "3\n"},
		"shared file": {line: "cp -r . ../second; " + resumeAs("-portable", "cat {} >>all") +
			"cp -r . ../full; cp -r .sheaf-state ../second; cd ../full; echo more >>all; r; cd ../second; r", stdout: none + both},
		"settings": {line: copying + "TZ=Asia/Tokyo r; r; LC_ALL=de_DE r; r; PYTHONPATH=~/x r; " + copyAway +
			"PYTHONPATH=~/x r", stdout: strings.Repeat(both, 5) + none},
		"credentials": {line: "export API_KEY=first-secret OTHER=other-secret; " + resumeAs("-portable -env API_KEY", "cat {}") +
			noSecrets + copyAway + "API_KEY=second-secret r; echo 3 >c/a; API_KEY=second-secret r; " + noSecrets, stdout: none + onlyA},
		"shared -o": {line: resumeAs("-portable -o ../o", "cp {} {out}") + "cp -r . ../part; cd ../part; rm c/b; r; " +
			"exits 2 run -prune; cd ../work; r", stdout: none + none,
			want: "only another checkout"},
		"edit with a shared -o": {line: "exits 2 agent run 'c/?' -resume -portable -o ../o -- 'echo >>{}; cp {} {out}'",
			want: "each checkout"},
		"one run at a time": {line: "cp -r . ../b; r() { agent run 'c/?' -resume -portable -o ~/o -- " +
			"'touch ~/began {out}; until [ -e ~/end ]; do sleep 0.05; done'; }; trap 'touch ~/end' EXIT; " +
			"r & until [ -e ~/began ]; do kill -0 $!; sleep 0.05; done; cd ../b; exits 2 r; touch ~/end; wait $!", want: "already running"},
		"cannot be saved": {line: "mkdir -p o/.sheaf-state; chmod 555 o/.sheaf-state; " +
			"exits 2 agent run 'c/?' -resume -portable -o o -- cp {} {out}", want: "cannot save the state file"},
		"skipped in lists": {line: resumeAs("-portable", "cat {}") + "find . -type f | sort | agent run -- echo {}",
			stdout: "./c/a\n./c/b\n"},
		"an output has a copy of a record": {line: copying +
			"s() { agent run -resume -portable -o s -- 'echo ran:s >&2; cp -r o {out}/'; }; s; " + copyAway + "s", calls: "s"},
		"a job reads -o": {line: copying + `echo 9 >o/a; run; printf 'job "j" {\n input "in" { source = "o" }\n` +
			`shell = "cat in/*"\n}\n' >p.hcl; agent run p.hcl`, stdout: "1\n2\n"},
		"previous directory": {line: "mkdir ~/old; export OLDPWD=~/old; " + resumeAs("-portable", "printenv OLDPWD") + "rmdir ~/old; r",
			stdout: none},
		"mode and attributes": {line: "mkdir -m 2770 o; " + copying + "cd o/.sheaf-state; stat -c %a .; cat .gitattributes",
			stdout: "2770\n* binary\n"},
		"link":    {line: copying + "mv o/.sheaf-state ~/s; ln -s ~/s o/.sheaf-state; exits 2 run", want: "is a link"},
		"cut off": {line: rejected("truncate -s -9 $f"), want: "corrupt"},
		"flipped": {line: rejected("printf xx | dd of=$f bs=1 seek=200 conv=notrunc status=none"), want: "corrupt"},
		"empty":   {line: rejected(": >$f"), want: "corrupt"},
		"newer":   {line: rejected("sed -i '1s/record 1/record 2/' $f"), want: "use that release"},
		"oversized": {line: rejected("truncate -s 2G journal; { head -1 $f; exits 141 tar -c journal | " +
			"dd bs=1M count=1 iflag=fullblock status=none | zstd; } >new; mv new $f"), want: "exceeds the limit of 1 GiB"},
		"jobspec": {line: "touch p.hcl; exits 2 agent run p.hcl -portable", want: "as a script"},
	})
}

func TestOneTask(t *testing.T) {
	const run = `exec </dev/null; r() { agent run -resume "$@"; }; `
	runScripts(t, map[string]script{
		"stdout is replayed": {line: run + "for i in 1 2; do r -ignore n -- 'cat c/a; echo >>n'; done; wc -l <n", stdout: "1\n1\n1\n"},
		"own key": {line: run + `echo 'echo ran:$# >&2; echo "$@"' >e; r c/a -- sh e; r -- sh e; r c/a -- sh e`,
			stdout: "c/a\n\nc/a\n", calls: "0 1", want: "1 of 1 item done"},
		"pipe":            {line: "exits 2 agent run -resume -- cat < <(echo 1)", want: "from /dev/null"},
		"lines are items": {line: "echo x | agent run -o o -- 'echo 1 >{out}'; ls o", stdout: "1\n"},
		"failure":         {line: run + "for i in 1 2; do exits 7 r -- 'echo ran:x >&2; echo; exit 7'; done", stdout: "\n\n", calls: "x x"},
		"appends": {line: run + "for i in 1 2; do r -- 'cat c/a >all'; r -- 'cat c/b >>all'; done; cat all", stdout: "1\n2\n",
			want: "runs it every time"},
		"never pinned": {line: run + "for i in 1 2; do echo $i >k; r -- 'sed -i s/^/$(cat k)/ c/a'; done; " +
			"cat c/a .sheaf-replaced-originals-*/c/a", stdout: "211\n11\n"},
		"only copy": {line: run + "for i in 3 4; do echo $i >scan; r -prune -o o -- mv scan {out}/; done; cat o/scan " +
			"o/.sheaf-replaced-*/scan",
			stdout: "4\n3\n"},
		"pruned": {line: run + "for i in 1 2; do r -prune -o o -- 'cp c/* {out}'; rm -f c/b; done; ls o", stdout: "a\n"},
	})
}

func TestWhy(t *testing.T) {
	t.Parallel()
	p := newProject(t, map[string]string{"c/a": "1\n", "c/b": "2\n", "k": "1\n", "s.sh": "cat k $1 >$1.res\n"})
	p.mustRun("agent run -resume 'c/?' -- sh s.sh {}; agent run 'c/?' -o o -- cp {} {out}")
	for _, c := range []struct {
		line string
		want []string
	}{
		{"agent why c/a.res", []string{"sh s.sh {}", "item     c/a\n", "c/a, k, s.sh", "its files are unchanged"}},
		{"cd c; agent why ../o/b", []string{"-o o", "directory", "c/b", "trace"}},
		{rename + "agent why c/a.res; mv ../moved ../work", []string{"its files are unchanged"}},
		{"touch c/a; agent why c/a.res", []string{`the time of "c/a" changed`}},
		{"echo 3 | tee k c/b; agent why c/b.res", []string{`"c/b" changed, "k" changed`}},
		{"agent why -t '{{.changes}}' o/b", []string{`["c/b" changed]`}},
		{"exits 2 agent why k 2>&1", []string{"no command is known"}},
	} {
		got := p.mustRun(c.line).Stdout
		if slices.ContainsFunc(c.want, func(part string) bool { return !strings.Contains(got, part) }) {
			t.Errorf("%s: got\n%s\nwant %q", c.line, got, c.want)
		}
	}
}
