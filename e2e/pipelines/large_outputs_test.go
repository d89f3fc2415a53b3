package pipelines

import (
	"os"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// largeStages has two stages whose outputs are large, and a third that checks them. $HOOK runs in each task of the second.
const largeStages = `job "one" {
  input "in" { source = "in" }
  split { glob = "*" }
  shell = "echo one-${item.name} >>\"$RAN\"; head -c 9M /dev/zero | tr '\\0' $(<${item.path}) >a/${item.name}"
  output "a" {}
}
job "two" {
  input "a" { source = "job://one/a" }
  split { glob = "*" }
  shell = "echo two-${item.name} >>\"$RAN\"; f=a/${item.name}; eval \"$(<~/.cache/hook)\"; tr a-z A-Z <$f >b/${item.name}"
  output "b" {}
}
`

// largeGathers writes 27 MiB, and passes 27 more through pipes.
const largeGathers = `job "sum" {
  count = 2
  shell = "n=${partition.index}; head -c 9M /dev/zero >a/$n; chmod 755 a/$n; ln -s $n a/link$n"
  output "a" {}
  reduce "sum" {
    shell = "cat a/link? | wc -c >s/size; stat -c %a a/1 >s/mode"
    output "s" {}
  }
}
job "one" {
  shell = "head -c 9M /dev/zero >a/zeros"
  output "a" {}
}
job "lines" {
  input "a" { source = "job://one/a" }
  split {
    glob    = "*"
    records = "lines"
    stdin   = true
  }
  shell = "wc -c >n/size"
  output "n" {}
}
`

// largeScript defines r, which runs the pipeline and prints its tasks; right, which checks a result; and mb, which prints the megabytes
// that a command reads and writes.
const largeScript = `mkdir -p in ~/.cache; : >~/.cache/hook; echo x >in/x; echo y >in/y
	r() { agent run j.hcl -o ${1:-o} 2>&1 | tee err >&2; echo "($(sort "$RAN" | xargs))"; : >"$RAN"; }
	want() { head -c 9M /dev/zero | tr '\0' $1; }
	right() { for n in x y; do cmp ${1:-o}/one/a/$n <(want $(<in/$n)); cmp ${1:-o}/two/b/$n <(want $(tr a-z A-Z <in/$n)); done; }
	io() { awk -v key=$1: '$1 == key { print int($2 / 1048576) }' /proc/$$/io; }
	mb() { local read=$(io rchar) written=$(io wchar); "$@" >/dev/null; echo $(($(io rchar) - read)) $(($(io wchar) - written)) >mb; }
	disk() { du -smc o "$XDG_STATE_HOME" | awk 'END { print int($1 / 9) }'; }
	stored() { find "$XDG_STATE_HOME" -path "*/out/*/$1"; }
	patch() { touch -r "$1" time; printf $2 | dd of="$1" conv=notrunc status=none; touch -r time "$1"; }
`

const firstRun = "(one-x one-y two-x two-y) "

func TestLargeOutputs(t *testing.T) {
	t.Parallel()
	needs.Programs(t, "strace")
	// The tasks write 36 MiB, and pass 18 more through pipes.
	const writesOnce = `mb r; read -r read written <mb; ((written < 60)); right; disk`
	for name, c := range map[string]struct{ script, want string }{
		"each is written once":   {writesOnce, "4"},
		"with a umask of 002":    {"umask 002; " + writesOnce + "; stat -c %a o/*/?/x", "4 664 664"},
		"with a umask of 077":    {"umask 077; " + writesOnce + "; stat -c %a o/*/?/x", "4 600 600"},
		"a repeat reads nothing": {"r; mb r; read -r read written <mb; ((read + written < 9))", firstRun},
		"a touch costs one more run's reads": {"r; touch o/one/a/x; r; mb r; read -r read written <mb; ((read < 9)); right; disk",
			firstRun + "() 4"},
		"a deleted folder is linked again": {"r; r; rm -r o; r; right; disk", firstRun + "() () 4"},
		"two folders share nothing":        {"r; r p; patch p/one/a/x E; r; right", firstRun + "() ()"},
		"the state is deleted":             {`r; rm -r "$XDG_STATE_HOME"; right`, firstRun},
		"an edit is reported": {"r; patch o/one/a/x E; r; grep -c 'a/x was edited' err; right; head -c1 $(find o -path '*kept*' -name x)",
			firstRun + "(one-x) 1 E"},
		"an edit during a run is handled once": {`echo "if [[ \$f == */z ]] && mkdir ~/.cache/once; then printf E 1<>'$PWD/o/two/b/y'; fi" \
			>~/.cache/hook; r; echo z >in/z; r; r >/dev/null; right; exits 1 grep 'was edited' err`, firstRun + "(one-z two-y two-z)"},
		"outputs of deleted runs are not read": {`r; echo v >in/x; echo w >in/y; r; mb r; read -r read written <mb; ((read < 9))`,
			firstRun + firstRun},
		"a plan knows of an edit": {"r; patch o/two/b/y E; agent run -dry-run j.hcl 2>&1 | grep -c 'b/y was edited'; r; right",
			firstRun + "1 (two-y)"},
		"an edit without its note": {`r; find "$XDG_STATE_HOME" -name linked.jsonl -delete; patch o/one/a/x E; r; right`,
			firstRun + "(one-x)"},
		"a task sees no chmod or touch": {`r; was=$(stat -c '%a %y' o/one/a/x); chmod 600 o/one/a/x; touch o/one/a/y
			echo 'stat -c "%a %y" $f >b/seen-${f##*/}' >~/.cache/hook; r; [[ $(<o/two/b/seen-x) == "$was" ]]
			[[ $(<o/two/b/seen-y) == "$(stat -c '%a %y' o/one/a/y)" ]]`, firstRun + "(two-x two-y)"},
		"an edit that is undone during a task": {`r; want x >orig; cat >~/.cache/hook <<END
			if [[ \$f == */x ]] && mkdir ~/.cache/once; then (cd "$PWD"; printf E 1<>o/one/a/x); cp \$f b/seen
			(cd "$PWD"; printf x 1<>o/one/a/x); else cp \$f b/seen-\${f##*/}; fi 2>/dev/null
END
			r; right; cmp orig o/two/b/seen-x; ls o/two/b`, firstRun + "(two-x two-x two-y) seen-x seen-y x y"},
		"a task cannot change its input": {`echo 'for try in "printf E 1<>$f" "truncate -s 1 $f" "chmod 0 $f" "touch $f" "rm $f" \
			"ln $f b/l"; do if eval "$try" 2>/dev/null; then exit 1; fi; done' >~/.cache/hook; r; right`, firstRun},
		"a kill between the link and the commit": {`agent run j.hcl; : >"$RAN"
			exits 137 strace -fo /dev/null -P .ready.json -e inject=renameat,renameat2:signal=KILL ` + harness.Binary + ` run j.hcl -o o
			patch "$(find o -name x -print -quit)" E; r | grep -c -e '(one-x)' -e '(two-x)'; right`, "1"},
		"many tasks read one file": {`cat >>j.hcl <<'END'
			job "many" {
			  count = 12
			  input "a" { source = "job://one/a" }
			  shell = "head -c1 a/x >c/${partition.index}"
			  output "c" {}
			}
END
			r; sed -i s/-c1/-c2/ j.hcl; mb r; read -r read written <mb; ((read + written < 27)); cat o/many/c/11`, firstRun + "xx"},
		"a reduce, and stdin": {`cp gathers.hcl j.hcl; mb r; read -r read written <mb; ((written < 60)); cat o/sum/s/* o/lines/n/size`,
			"755 18874368 9437184"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			harness.EachUser(t, func(t *testing.T, user harness.User) {
				p := newProject(t)
				p.user = user
				p.write("j.hcl", largeStages)
				p.write("gathers.hcl", largeGathers)
				if got := strings.Join(strings.Fields(p.script(largeScript+c.script)), " "); got != strings.TrimSpace(c.want) {
					t.Errorf("got %q, want %q", got, c.want)
				}
			})
		})
	}
}

// TestLargeOutputsWithReflinks: each file has its own content there, so an edit repeats nothing.
func TestLargeOutputsWithReflinks(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	needs.Programs(t, "mkfs.xfs")
	p := newProject(t)
	p.user, p.env = harness.User{IsRoot: true}, []string{"PATH=" + os.Getenv("PATH")}
	p.write("j.hcl", largeStages)
	const script = `truncate -s 300M image; mkfs.xfs -q image; mkdir xfs; mount -o loop image xfs; trap 'cd ..; umount -l xfs' EXIT
		cp j.hcl xfs; cd xfs; export XDG_STATE_HOME=$PWD/state; used() { sync -f .; df -m --output=used . | tail -1; }; before=$(used)
		` + largeScript + `r; (($(used) - before < 54)); stat -c %h o/one/a/x; patch o/one/a/x E; r; right`
	if got, want := strings.Join(strings.Fields(p.script(script)), " "), firstRun+"1 ()"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
