package safety

import "fmt"

// shape is a way to select items. Whatever the shape, the files of the item NAME are in/NAME/NAME1.dat and so on.
type shape struct {
	name      string
	selector  string // the arguments of `agent run` that select the items
	item, out string // placeholders for the item, and for a directory in -o
	maxFiles  int    // in one item
	indirect  bool   // the item contains or names its files
	loop      string // the equivalent in a shell, where `task OUT ITEM...` runs one task
}

var (
	directories = shape{name: "directories", selector: `'in/*/'`, item: "{}", out: "{out}/", maxFiles: 3, indirect: true,
		loop: `for d in in/*; do task out/${d#in/} $d/; done`}
	rows = shape{name: "rows", selector: "-rows rows.csv", item: "{path} {sidecar}", out: "{out}/", maxFiles: 1, indirect: true,
		loop: `n=0; for f in in/*/*.dat; do task out/$((n += 1)) $f; done`}
	shapes = []shape{directories, directories, rows,
		{name: "files", selector: `'in/*/*.dat'`, item: "{}", out: "{out//}", maxFiles: 1,
			loop: `for d in in/*; do task out/${d#in/} $d/*.dat; done`},
		{name: "groups", selector: `'in/*/*.dat' -group-by 'in/(\w)/' -uneven`, item: "{}", out: "{out}/", maxFiles: 3,
			loop: `for d in in/*; do task out/${d#in/} $d/*.dat; done`},
		{name: "batches", selector: `'in/*/*.dat' -n 2`, item: "{}", out: "{out}/", maxFiles: 1, loop: `task out in/*/*.dat`},
	}
)

// effect is what a task does to the files of its item.
type effect int

const (
	ordinary effect = iota // leaves them alone
	edits
	consumes
)

// task is a program under test. None destroys a token, and only those that consume a file copy its token.
type task struct {
	name    string
	effect  effect
	hasOut  bool
	prepare string            // runs once for each item, with $dir and $name
	body    string            // runs for each file $f; $base is its name without the extension, and $res a path beside it
	sources map[string]string // further files in the directory of each item, which the task only reads
}

const (
	editByRename   = `sed -i "\$a edited $version" $f`
	editByTruncate = `old=$(cat $f); trap '' TERM; printf '%s\nedited %s\n' "$old" $version >$f; trap - TERM` // a run may stop meanwhile
	writeOut       = `{ echo $label; render; } >$out/$base.res`
)

var tasks = []task{
	{name: "write out", hasOut: true, body: writeOut},
	{name: "write beside", body: `render >$res`},
	{name: "recreate", hasOut: true, body: `rm -f $res; render >$res; { echo $label; cat $res; } >$out/$base.res`},
	{name: "update", body: `render >$res.tmp; if cmp -s $res.tmp $res; then rm $res.tmp; else mv $res.tmp $res; fi`},
	{name: "edit", effect: edits, body: editByRename},
	{name: "edit with a log", effect: edits, hasOut: true, body: editByTruncate + "; " + writeOut},
	{name: "edit with options", effect: edits, body: `read -r _ <$dir/options; ` + editByTruncate,
		sources: map[string]string{"options": "50%\n"}},
	{name: "move", effect: consumes, hasOut: true, body: `mv $f $out/`},
	{name: "pack", effect: consumes, hasOut: true, prepare: `echo $label $version >$out/$name.pack`,
		body: `cat $f >>$out/$name.pack; rm $f`},
}

// realTasks read and rewrite what they left in their directory, and are ordinary all the same.
var realTasks = []task{
	{name: "LaTeX", body: `value=$(render); (cd $dir; pdflatex -interaction=batchmode -draftmode -jobname $base \
			"\def\Value{$value}\input paper.tex" >/dev/null); grep newlabel $dir/$base.aux >$res`,
		sources: map[string]string{"paper.tex": `\documentclass{article}\begin{document}a\label{\Value}\end{document}` + "\n"}},
	{name: "make", body: `make -sC $dir $base.exe VALUE="$(render)"; $dir/$base.exe >$res`,
		sources: map[string]string{"main.c": "int puts(const char *);\nint main(void) { puts(VALUE); }\n",
			"Makefile": ".SECONDARY:\n%.exe: %.o\n\tgcc $< -o $@\n%.o: main.c %.dat ../../task.sh ../../config.sh\n" +
				"\tgcc -MMD -DVALUE='\"$(VALUE)\"' -c $< -o $@\n-include $(wildcard *.d)\n"}},
	{name: "git", prepare: `git init -q --template= -b main $dir`, body: `render >$dir/$base.txt; git -C $dir add $base.txt
		git -C $dir -c user.name=a -c user.email=a@example.com commit -q --allow-empty -m a; git -C $dir show HEAD:$base.txt >$res`},
	{name: "HDF5", body: `/usr/bin/python3 $dir/store.py $dir/$base.h5 "$(render)" >$res`,
		sources: map[string]string{"store.py": "import h5py, sys\nwith h5py.File(sys.argv[1], 'a') as f: f.attrs['v'] = sys.argv[2]\n" +
			"print(h5py.File(sys.argv[1]).attrs['v'])\n"}},
}

// taskScript takes the label of the command, an output directory and items. The test controls it through a cache directory, which
// Sheaf does not compare.
const taskScript = `set -e
. ./config.sh
version=%d.$config label=$1 out=$2 control=${PWD%%/*/*}/.cache names=
shift 2
for item; do
	name=${item#in/}; name=${name%%%%/*}
	case $names in *$name*) ;; *) names="$names $name" ;; esac
done
render() { read -r line <$f; echo "$version ${line#token-}"; }
log() { for name in $names; do echo $1 $name >>$control/events; done; }
fault() {
	for name in $names; do
		[ ! -e $control/fail-$1-$name ] || exit 1
		[ ! -e $control/block-$1-$name ] || { echo TASK-BLOCKED >&2; read -r _; } <$control/gate
	done
}
fault before
log start
[ -d $out ] || [ $out = none ] || mkdir -p $out
for name in $names; do
	dir=in/$name
	%s
done
for item; do
	case $item in */) item="$item*.dat" ;; *.dat) ;; *) continue ;; esac
	for f in $item; do
		[ -e $f ] || %s
		dir=${f%%/*}; name=${dir#in/}; res=${f%%.dat}.res; base=${f##*/}; base=${base%%.dat}
		%s
	done
done
fault after
log done
`

// pinsOutputs reports whether a pin can leave a file of {out} missing or out of date.
func (t task) pinsOutputs() bool { return t.effect == edits && t.hasOut }

func (t task) script(version int) string {
	onMissingFile := "exit 1"
	if t.effect == consumes {
		onMissingFile = "continue" // like tar in an emptied directory
	}
	return fmt.Sprintf(taskScript, version, t.prepare, onMissingFile, t.body)
}
