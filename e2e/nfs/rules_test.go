//go:build vm

package nfs

import (
	"fmt"
	"regexp"
	"testing"
)

var (
	versions  = []Share{V3, V4}
	allShares = []Share{V3, V4, NoLock, Plan9}
	cached    = []Share{V3.With(LongCache), V4.With(LongCache), Plan9}
)

// Another machine deleted the state, the staged outputs and the temporary directories of live runs.
func TestLiveRuns(t *testing.T) {
	each(t, allShares, func(s *site) {
		const first = `agent run a -resume -o out -- 'cp {} {out}; BLOCK'`
		s.env = append(s.env, "TMPDIR="+s.home)
		run := s.start(A, "echo one >a; "+first)
		job := s.start(A, `printf '%s\n' 'job "j" {' 'shell = "echo kept >o/f; BLOCK"' 'output "o" {}' '}' >j.hcl
			agent job run -local j.hcl -o result`)
		s.run(B, `echo two >b; agent run b -o out -- cp {} {out}`)
		s.run(B, "exits 2 "+first, "already running", `host "alpha"`)
		s.release()
		run.wait()
		job.wait()
		s.want("out/?", "one two")
		s.want("result/outputs/o/f", "kept")
		s.run(A, `wc -l $LOCAL/blocked`, "2 /") // no task was repeated
	})
}

// The staging directory of a killed run has the only copy of an item. Without the server's locks, only the user knows that it is dead.
func TestKilledRun(t *testing.T) {
	each(t, allShares, func(s *site) {
		const move = `agent run 'in/*' -j 1 -resume -o out -- 'mv {} {out}; BLOCK'`
		s.start(A, "mkdir in; echo one >in/a; echo two >in/b; "+move).Kill()
		s.release()
		if s.share == NoLock || s.share == Plan9 {
			hint := regexp.MustCompile(`"[^"]+lock"`)
			for _, script := range []string{"exits 2 " + move, move} { // the lock of the state, then that of the staging directory
				s.run(B, "rm "+hint.FindString(s.run(B, script, `host "alpha"`)))
				s.want("in/a", "")
			}
		}
		s.run(B, move)
		s.want("out/?", "one two")
	})
}

// Cached attributes hid another machine's changes: globs missed items, -resume kept stale results, and -prune deleted corrections.
func TestEditsElsewhere(t *testing.T) {
	each(t, cached, func(s *site) {
		const resume = `agent run 'in/*' -resume -prune -o out -- 'sh task.sh {} >{out}'`
		s.run(A, `mkdir -p in conf/in; for i in {a..h}; do echo $i >in/$i; done; echo old | tee conf/in/{c,d}
			echo 'cat $1; if [ -e conf/$1 ]; then cat conf/$1; fi' >task.sh; `+resume+`; stat in/* out/* conf/in/* >/dev/null`)
		s.run(B, `echo A >in/a; sed -i s/b/B/ in/b; echo new >conf/in/c; sed -i s/old/new/ conf/in/d; echo new >conf/in/e; echo i >in/i
			echo corrected | tee -a out/{f,g}; rm in/f; echo G >in/g`)
		s.run(A, resume, "1 of 8 items done")
		s.want("out/?", "A B c new d new e new f corrected G h i")
		s.want("out/.sheaf-kept-files/*/g", "g corrected")
		s.run(A, "stat in/* out/* conf/in/* >/dev/null")
		s.run(B, resume+"; echo H >in/h; echo newer >conf/in/c", "8 of 8 items done") // these edits change no directory
		s.run(A, resume, "6 of 8 items done")
		s.want("out/[ch]", "c newer H")
	})
}

// Another machine's checkout repeated all work, and its edits of large files were missed if they kept the time.
func TestVersions(t *testing.T) {
	const patch = `touch -r in/b time; printf X | dd of=in/b bs=1 seek=7123457 conv=notrunc status=none; touch -r time in/b`
	each(t, cached, func(s *site) {
		const task = `echo $f >>$LOCAL/ran; head -c 1 in/$f >o/$f`
		s.run(A, `mkdir in o; echo one >in/a; truncate -s 17M in/b; task='`+task+`'; `+writePipeline)
		for _, step := range []struct{ edit, want string }{
			{"", "a a b b"},
			{"", ""},
			{"cp in/a copy; mv copy in/a; touch in/a", ""},
			{"touch -r in/a time; echo two 1<>in/a; touch -r time in/a", "a a"},
			{patch, "b b"},
		} {
			s.run(B, ": >$LOCAL/ran; "+step.edit)
			s.run(A, `agent run 'in/*' -resume -- 'f={/}; `+task+`'; agent run p.hcl -o out; sort -o $LOCAL/ran{,}`)
			s.want("../../.cache/ran", step.want)
		}
	})
}

// With the server behind, an original was edited twice. With it ahead, results stayed stale.
func TestServerClock(t *testing.T) {
	var shares []Share
	for _, v := range versions {
		shares = append(shares, Share{v.Name + "-behind", v.Options, -900}, Share{v.Name + "-ahead", v.Options, 900})
	}
	each(t, shares, func(s *site) {
		s.run(A, fmt.Sprintf(`touch probe; for t in $(stat -c '%%Y %%Z' probe); do test $(((t - EPOCHSECONDS - %d) / 300)) = 0; done`,
			s.share.Skew))
		s.run(A, `echo a >a; echo b >b; echo 'if [ $1 = a ]; then echo edited >>a; else echo old >result; fi' >task.sh
			agent run a b -- sh task.sh {}`)
		s.run(B, `sed -i s/old/new/ task.sh; exits 3 agent run a b -resume -- sh task.sh {}`, `have edited files: "a"`)
		s.want("a", "a edited")
		s.want("result", "new")
		s.run(A, `exits 3 agent run a b -resume -- sh task.sh {}`, "2 of 2 items done")
	})
}

// A full quota committed a cut output as finished, and cut stdout unnoticed.
func TestFullQuota(t *testing.T) {
	each(t, versions, func(s *site) {
		s.checkQuota("agent run")
		s.limitQuota(300)
		s.run(A, `exits 1 agent run a -- 'sh task.sh {}' >all`, "quota exceeded")
	})
}

// checkQuota fills the quota with an {out}, in a task that does not notice it.
func (s *site) checkQuota(run string) {
	s.env = append(s.env, "XDG_STATE_HOME="+s.local)
	run += ` a -resume -o out -- 'sh task.sh {} >{out}'`
	s.run(A, `echo a >a; echo 'printf %600000s end; true' >task.sh`)
	lift := s.limitQuota(300)
	s.run(A, "exits 3 "+run, "not written completely", "quota exceeded")
	s.run(A, "test ! -e out/a")
	lift()
	s.run(A, run)
	s.want("out/a", "end")
}

const writePipeline = `printf '%s\n' 'job "j" {' 'input "in" { source = "in" }' 'split { glob = "*" }' 'output "o" {}' \
	"shell = \"f=\${item.name}; $task\"" '}' >p.hcl; `

// A pipeline copied its inputs into the home, and read them whole in every unchanged run.
func TestPipelineStaging(t *testing.T) {
	each(t, []Share{V3.With(LongCache), V4.With(LongCache)}, func(s *site) {
		const run = "agent run p.hcl -o out"
		s.run(A, `task='head -c 4 in/$f >o/$f; chmod u+w in/$f || :; echo bad >in/$f || :'; `+writePipeline+
			`mkdir in; echo one >in/a; truncate -s 8M in/a
			until ((EPOCHSECONDS > $(stat -c %Z in/a) + 2)); do sleep 1; done`) // the stamp of a newer file is not kept
		s.limitQuota(6 << 10)
		if n := s.count(A, run).written; n >= 8<<20 {
			s.Errorf("got %d bytes written to the home, want less than the input", n)
		}
		s.want("out/j/o/a", "one")
		if n := s.count(B, run, "1 reused").read; n >= 8<<20 {
			s.Errorf("got %d bytes read by an unchanged run, want less than the input", n)
		}
		s.run(B, "head -c 4 in/a; echo two 1<>in/a; echo new >in/b", "one")
		s.run(A, run)
		s.want("out/j/o/?", "two new")
	})
}

// Outputs are collected concurrently: none may be lost, mixed up, recorded wrongly, or taken from a failed task.
func TestConcurrentCollection(t *testing.T) {
	each(t, cached, func(s *site) {
		const run = `agent run 'in/*' -j 8 -resume -o out -- 'read v <{}; echo $v >{out}/x; echo -$v >{out}/y; [ $v != bad ]'`
		s.run(A, `mkdir in; for i in {10..33}; do echo $i >in/$i; done; echo bad >in/20; exits 3 `+run)
		s.want("out/20/*", "")
		s.run(B, "echo 20 >in/20; "+run, "23 of 24 items done")
		for i := 10; i <= 33; i++ {
			s.want(fmt.Sprintf("out/%d/*", i), fmt.Sprint(i, -i))
		}
		s.run(B, `diff <(ls in) <(ls -A out)`)
	})
}

// Appends from two machines overwrote each other in the ledger of only copies, so a later command could destroy those.
func TestLedger(t *testing.T) {
	each(t, []Share{V3, V4, NoLock}, func(s *site) {
		const fill = `for f in in/{a,b}{1..16}; do echo $f >$f; done; `
		s.run(A, "mkdir in out; "+fill)
		a := s.start(A, `agent run 'in/a*' -j 4 -o out -- 'mv {} {out}; BLOCK'`)
		b := s.start(B, `agent run 'in/b*' -j 4 -o out -- 'mv {} {out}; BLOCK'`)
		s.release()
		a.wait()
		b.wait()
		s.run(A, fill+`agent run 'in/*' -o out -- 'echo new {} >{out}'; diff -r -x .gitignore in out/.sheaf-kept-files/*`)
	})
}

// Two machines with one list must not repeat an item.
func TestDone(t *testing.T) {
	each(t, allShares, func(s *site) {
		const other = `agent run '?' -done list -- 'cat {} >>table'`
		first := s.start(A, `echo one >a; agent run '?' -done list -- 'BLOCK; cat {} >>table'`)
		s.run(B, "exits 2 "+other, `-done "list"`)
		s.release()
		first.wait()
		s.run(B, "echo two >b; "+other)
		s.want("table", "one two")
		s.want("list", "a b")
	})
}
