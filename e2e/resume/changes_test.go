package resume

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// change is a run, an edit by the user, and a -resume. The items are c/a and c/b, and ../ext is an empty directory.
type change struct {
	setup  string
	args   string // the items and flags; default: 'c/*'
	task   string
	during string // an edit while the second task waits at its end
	edit   string // an edit after the run; r runs the command again

	ran     string // the names of the items that run again
	reason  string // the end of the count line
	warning string // a part of the only warning
	// result is the stdout of the -resume and of show, with spaces for line ends. Without it, stdout and all files must be those of a run
	// from nothing.
	show, result string
}

// gateScript makes the second task wait. In ~/.cache, only files that a task reads count.
const gateScript = `mkdir ~/.cache/first 2>/dev/null && exit
touch ~/.cache/waiting
until [ -e ~/.cache/go ]; do sleep 0.01; done
`

func runChanges(t *testing.T, flags string, changes map[string]change) {
	t.Parallel()
	for name, c := range changes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c.run(newProject(t, map[string]string{"c/a": "1\n", "c/b": "2\n", "../gate": gateScript}), flags)
		})
	}
}

func (c change) run(p *project, flags string) {
	const checksums = `; find . ../ext -type f | sort | xargs cksum`
	task, first := `basename {} >>"$CALLS"; `+c.task, "r -resume"
	if c.during != "" {
		task += "; sh ../gate"
		first += " & until [ -e ~/.cache/waiting ]; do kill -0 $!; sleep 0.01; done; " + c.during + "; touch ~/.cache/go; wait $!"
	}
	prelude := `r() { agent run -j 1 ` + flags + ` "$@" ` + cmp.Or(c.args, "'c/*'") + ` -- '` + task + `'; }; `
	p.mustRun(prelude + "mkdir ../ext ../.cache\n" + c.setup + "\n" + first + "\n" + c.edit)

	got := p.mustRun(prelude + "r -resume")
	count, warnings, _ := strings.Cut(got.Stderr, "\n")
	if !slices.Equal(got.calls, strings.Fields(c.ran)) || !strings.HasSuffix(count, c.reason) {
		p.t.Errorf("got calls %q and %q, want %q and %q", got.calls, count, c.ran, c.reason)
	}
	if !strings.Contains(warnings, c.warning) || c.warning == "" && warnings != "" || strings.Count(warnings, "warning:") > 1 {
		p.t.Errorf("got the warnings %q, want %q", warnings, c.warning)
	}
	again := p.mustRun(prelude + "r -resume" + checksums)
	if len(again.calls) > 0 || !strings.HasPrefix(again.Stdout, got.Stdout) {
		p.t.Errorf("a further -resume: got calls %q and %q, want no calls and %q", again.calls, again.Stdout, got.Stdout)
	}
	if c.result != "" {
		if result := strings.Join(strings.Fields(got.Stdout+p.mustRun(c.show).Stdout), " "); result != c.result {
			p.t.Errorf("got %q, want %q", result, c.result)
		}
	} else if want := p.mustRun(prelude + "r" + checksums).Stdout; again.Stdout != want {
		p.t.Errorf("got\n%s\nwant the result of a run from nothing:\n%s", again.Stdout, want)
	}
}

// TestChangedInputs: a task runs again if a file that it has used differs, wherever that is and however the task has found it.
func TestChangedInputs(t *testing.T) {
	needs.Programs(t, "python3")
	const (
		readK    = "echo 'cat k 2>/dev/null; :' >s.sh; "
		versions = "mkdir v1 v2; echo x >v1/g; echo y >v2/g; "
		// The files of ../d are older than the run.
		dirs   = "mkdir m ../d; echo 1 >m/w; echo 2 >../d/w; echo 'cat m/w' >s.sh"
		swap   = "rm -r m; mv ../d m"
		script = "sh s.sh"
		toOut  = "'c/*' -o o"
	)
	runChanges(t, "", map[string]change{
		"edited":       {setup: readK + "echo 1 >k", task: script, edit: "echo 2 >k", ran: "a b", reason: `"k" changed`},
		"new":          {setup: readK, task: script, edit: "echo 2 >k", ran: "a b", reason: `"k" is new`},
		"deleted":      {setup: readK + "echo 1 >k", task: script, edit: "rm k", ran: "a b", reason: `"k" is gone`},
		"same content": {setup: readK + "echo 1 >k", task: script, edit: "rm k; echo 1 >k"},
		"unrelated":    {setup: "touch x y.py", task: "cat {}", edit: "rm x; echo 1 | tee y.py z.py .env >../ext/z"},
		"only named":   {setup: "echo 1 >k", task: ": k", edit: "echo 2 >k", ran: "a b", reason: `"k" changed`},
		"in a flag": {setup: "echo s/1/x/p >../s.sed", task: "sed -nf../s.sed {}", edit: "echo s/1/y/p >../s.sed", ran: "a b",
			reason: `s.sed" changed`},
		"hidden": {setup: "mkdir .conf; echo 1 >.conf/x; echo 'cat .conf/x' >s.sh", task: script, edit: "echo 2 >.conf/x", ran: "a b"},
		"cache": {setup: "echo 1 >~/.cache/x; echo 'cat ~/.cache/x' >s.sh", task: script, edit: "echo 2 >~/.cache/x", ran: "a b",
			reason: `.cache/x" changed`},
		"named by a file": {setup: "echo x >../g; echo ../g >k", task: "cat $(cat k)", edit: "echo y >../g", ran: "a b",
			reason: `/g" changed`},
		"module above the project": {task: "python3 m.py", edit: "echo 'print(22)' >../ext/v.py", ran: "a b", reason: `v.py" changed`,
			setup: `echo 'import v' >../ext/u.py; echo 'print(1)' >../ext/v.py; echo 'import sys; sys.path += ["../ext"]; import u' >m.py`},
		"unused module": {setup: "echo 'print(1)' >m.py; touch u.py", task: "python3 m.py", edit: "echo 1 | tee u.py >v.py"},
		"side file": {setup: "touch ../ext/{a,b}", task: "cat ../ext/$(basename {})", edit: "echo 1 >../ext/a", ran: "a",
			reason: `ext/a" changed`},
		"mate": {setup: "touch ../ext/{a,b}_{1,2}", args: "../ext/*_1", task: "f={}; cat ${f/_1/_2}", edit: "echo 1 >../ext/b_2",
			ran: "b_1"},
		"side file that all read": {setup: "echo 1 | tee {a,b}.dat; echo 'cat a.dat' >s.sh", task: "sh s.sh {/}.dat",
			edit: "echo 2 >a.dat", ran: "a b"},
		"item that all read": {setup: "echo 'cat c/b' >s.sh", task: script, edit: "echo 3 >c/b", ran: "a b", reason: `"c/b" changed`},
		"directory of items": {task: ": c; cat {}", edit: "echo 3 >c/a", ran: "a"},

		"named in -o": {setup: "mkdir o; echo x >o/k", args: toOut, task: "cat o/k >{out}", edit: "echo y >o/k", ran: "a b"},
		"glob in -o": {setup: "mkdir -p o/s; echo x >o/s/k", args: toOut, task: "cat o/s/* >{out}", edit: "echo y >o/s/l", ran: "a b",
			reason: `"o/s/l" is new`},
		"script in -o": {setup: "mkdir o; echo '. o/u.sh' >o/s.sh; echo echo x >o/u.sh", args: toOut, task: "sh o/s.sh >{out}",
			edit: "echo echo y >o/u.sh", ran: "a b", reason: `"o/u.sh" changed`},
		"unrelated in -o": {setup: "mkdir -p o/s; echo x >o/s/k", args: toOut, task: "cp {} {out}", edit: "echo y >o/s/k"},

		"directory link": {setup: versions + "ln -s v1 ref; echo 'cat ref/g' >s.sh", task: script, edit: "ln -sfn v2 ref", ran: "a b",
			reason: `"ref" changed`},
		"deep link": {setup: versions + "mkdir d; ln -s ../v1 d/ref; echo 'cat d/ref/g' >s.sh", task: script,
			edit: "ln -sfn ../v2 d/ref", ran: "a b"},
		"file link":           {setup: versions + readK + "ln -s v1/g k", task: script, edit: "ln -sf v2/g k", ran: "a b"},
		"target of a link":    {setup: versions + readK + "ln -s v1/g k", task: script, edit: "echo z >v1/g", ran: "a b"},
		"same link":           {setup: versions + readK + "ln -s v1/g k", task: script, edit: "ln -sf v1/g k"},
		"replaced directory":  {setup: dirs, task: script, edit: swap, ran: "a b", reason: `"m/w" changed`},
		"replaced item":       {setup: dirs, args: "m/", task: "cat {}/w", edit: swap, ran: "m"},
		"replaced -with":      {setup: dirs, args: "'c/*' -with m", task: "true", edit: swap, ran: "a b", reason: `"m" changed`},
		"replaced for a glob": {setup: dirs, task: "cat m/*", edit: swap, ran: "a b"},

		"spelled variable": {task: "echo ${K:-1}", edit: "K=2 r -resume", ran: "a b", reason: "$K changed"},
		"login variable":   {task: ": $SSH_TTY", edit: "SSH_TTY=x r -resume"},
	})
}

// TestEditsDuringARun: an edit counts although it was made before the task ended.
func TestEditsDuringARun(t *testing.T) {
	const dirs = "mkdir -p d/{a,b}; echo 1 | tee d/{a,b}/x"
	runChanges(t, "", map[string]change{
		"input":        {setup: "echo 1 >.env; echo 'cat .env' >s.sh", task: "sh s.sh", during: "echo 2 >.env", ran: "a b"},
		"named file":   {setup: "echo 1 >k", task: "cat k", during: "echo 2 >k", ran: "a b", reason: `"k" changed`},
		"restored":     {setup: "echo 1 >k; echo 'cat k' >s.sh", task: "sh s.sh", during: "echo 2 >k", edit: "echo 1 >k"},
		"derived file": {setup: "echo 1 | tee c.a c.b", task: "cat c.{/}", during: "echo 2 >c.b", ran: "b"},
		"item":         {task: "cat {}", during: "echo 3 >c/b", ran: "b", reason: `"c/b" changed`},
		"all items":    {task: "cat {}", during: "echo 3 | tee c/a >c/b", ran: "a b"},
		"in an item":   {setup: dirs, args: "'d/*/'", task: "cat {}/x", during: "echo 3 >d/b/x", ran: "b"},
		"replaced":     {setup: dirs, args: "'d/*/'", task: "cat {}/x", during: "sed -i s/^/3/ d/*/x", ran: "a b"},
		"new in item":  {setup: dirs, args: "'d/*/'", task: "cat {}/*", during: "echo 3 >d/b/y", ran: "b"},
		"gone in item": {setup: dirs + "; touch d/b/y", args: "'d/*/'", task: "echo {}/*", during: "rm d/b/y", ran: "b"},
		"file of a row": {setup: "(echo f; ls c/*) >r.csv", args: "-rows r.csv", task: "cat {f} >{f}.res", during: "echo 3 >c/b",
			ran: "b"},
		"unrelated": {setup: "touch x.log a.sum", task: "cat {}", during: "echo 2 | tee x.log a.sum >new"},
	})
}

// TestChangedOutputs: a task runs again if a file that only it has written differs. Shared files repeat nothing.
func TestChangedOutputs(t *testing.T) {
	const computed = "cat {} >res/x$(basename {})"
	runChanges(t, "", map[string]change{
		"deleted": {setup: "mkdir res", task: computed, edit: "rm res/xb", ran: "b", reason: `"res/xb" is gone`},
		"by another command": {setup: "mkdir res", task: computed, ran: "a", reason: `"res/xa" changed`,
			edit: `agent run c/a -resume -- 'echo other {} >res/xa'`},
		"same content":       {setup: "mkdir res", task: computed, edit: "rm res/xa; cat c/a >res/xa"},
		"outside":            {task: "split {} ../ext/{/}", edit: "rm ../ext/aaa", ran: "a", reason: `ext/aaa" is gone`},
		"in a new directory": {task: "mkdir -p ../ext/n; cp {} ../ext/n/", edit: "rm ../ext/n/a", ran: "a"},
		"hidden":             {task: "cp {} .r$(cat {})", edit: "rm .r2", ran: "b"},
		"index":              {args: "'c/?'", task: "[ -e {}.i ] || cp {} {}.i", edit: "rm c/a.i", ran: "a"},
		"built by the first": {task: "[ -e k ] || echo 1 >k; cat k", edit: "rm k", ran: "a b", reason: `"k" is gone`},
		"named": {args: "'c/*' -o o", task: "cp {} {out}; : o/a", edit: "r -resume; echo y >o/a", ran: "a",
			warning: "kept in"},
		"hard link":         {args: "'c/*' -o o", task: "ln {} {out}"},
		"in the items":      {setup: "mkdir -p d/{a,b}", args: "'d/*/'", task: "cp c/a {}/res", edit: "touch d/a/x", ran: "a"},
		"numbered":          {task: "cat {} >f{#}", edit: "echo 0 >c/0", ran: "0 a b"},
		"edited by a task":  {setup: "echo 1 >k", args: "c/a", task: "sed -i.bak s/1/2/ k", show: "cat k k.bak", result: "2 1"},
		"deleted by a task": {setup: "touch x.t", task: "rm -f ?.t"},
		"own item":          {task: "echo 3 >>{}", show: "cat c/*", result: "1 3 2 3"},
		"edited own item":   {task: "echo 3 >>{}; cat c/b", edit: "echo 4 >c/a", ran: "a", result: "2 3 2 3"},
		"streams":           {task: "ls >/dev/null", edit: "r -resume >../ext/out1 2>../ext/err1; r -resume >../ext/out2"},
		"listed, of a deleted item": {args: "'c/?' -o o", task: "ls c >/dev/null; cp {} {}.x; cp {} {out}",
			edit: "touch c/b; r -resume; rm c/a c/a.x o/a; r -resume"},
		"listed and pruned": {args: "'c/*' -o o", task: "ls o >/dev/null; cp {} {out}",
			edit: "touch c/b; r -resume; rm c/a; r -resume -prune; r -resume"},
		"temporary": {task: "cp {} tmp; cat tmp; rm tmp", edit: "echo 3 >c/a", ran: "a"},

		"edited log":     {task: "cat {} >>all", edit: "echo 3 >all", show: "cat all", result: "3"},
		"deleted log":    {task: "cat {} | tee -a all", edit: "rm all; exits 2 r -resume; r -resume -accept", result: "1 2"},
		"appended again": {task: "cat {} >>all", edit: "echo 3 >c/a", ran: "a", show: "cat all", result: "1 2 3"},
		"overwritten":    {task: "cat {} >all", edit: "echo 3 >c/c", ran: "c", warning: `several tasks have overwritten 1 file: "all"`},
	})
}

// TestChangesWithoutATrace: such a result is compared by its item, what the command names, its outputs and all scripts.
func TestChangesWithoutATrace(t *testing.T) {
	const derived = "cat {.}.meta {.}_*.p {.}.d/x/y 2>/dev/null || true"
	runChanges(t, "-no-trace", map[string]change{
		"item":          {task: "cat {}", edit: "echo 3 >c/b", ran: "b"},
		"unused script": {setup: "mkdir m; touch m/w.py", task: "cat {}", edit: "echo 1 >m/w.py", ran: "a b", reason: `"m/w.py" changed`},
		"new script":    {task: "cat {}", edit: "echo '#!/bin/sh' >tool", ran: "a b"},
		"hidden script": {task: "cat {}", edit: "mkdir .h; touch .h/x.py"},
		"unnamed file":  {setup: "echo 1 >k; echo 'cat k' >s.sh", task: "sh s.sh", edit: "echo 2 >k", result: "1 1"},
		"named glob":    {setup: "mkdir m; echo 1 >m/w", task: "cat m/*", edit: "echo 2 >m/x", ran: "a b", reason: `"m/x" is new`},
		"prefix": {setup: "echo 1 >../ext/g.1; echo 'cat $1.1' >s.sh", task: "sh s.sh ../ext/g", edit: "echo 2 >../ext/g.1",
			ran: "a b"},
		"derived file":      {args: "'c/?'", task: derived, edit: "echo 1 >c/a.meta", ran: "a"},
		"derived glob":      {setup: "touch c/b_{1..70}.p", args: "'c/?'", task: derived, edit: "rm c/b_7.p", ran: "b"},
		"derived directory": {setup: "mkdir -p b.d/x; touch b.d/x/y", task: "ls -R {/}.d 2>&1 || true", edit: "touch b.d/x/z", ran: "b"},
		"too many files": {setup: "touch c/b_{1..2001}.p", args: "'c/?'", task: derived, edit: "echo 1 >c/b_7.p",
			warning: "not comparing 1 path with more than 2,000 files", show: "echo none", result: "none"},
		"out":           {args: "'c/*' -o o", task: "cp {} {out}", edit: "rm o/a", ran: "a"},
		"named by item": {args: "'c/?'", task: "gzip -kf {}", edit: "rm c/b.gz", ran: "b", reason: `"c/b.gz" is gone`},
	})
}
