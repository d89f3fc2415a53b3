package place

import (
	"github.com/sheaf-run/agent/command/run/place/outdir"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/deliver"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/launch"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// removeScript removes the directory $1. It does so again, because a task that was starting may have created its {out} meanwhile.
const removeScript = `for delay in 0 2; do sleep $delay; [ -e "$1" ] || exit 0; chmod -R u+rwX "$1"; rm -rf "$1"; done`

// removeEmptyScript is removeScript for a directory to which tasks may have moved their items: it stays if they have written anything.
const removeEmptyScript = `for delay in 0 2; do sleep $delay; [ -e "$1" ] || exit 0
find "$1" -mindepth 2 '(' -lname '*` + outdir.LinkMark + `*' -o -type d -empty ')' -delete; done
cd "$1" && ! find . -mindepth 1 | grep -Eqv '^\./` + outdir.OwnNames + `$' && rm -rf "$1"`

// RemoveAfterKill has the hidden files of dir removed if a command with temporary nodes is killed.
func RemoveAfterKill(req *request.Request, dir *outdir.Dir) { startWatchdog(req, dir, removeScript) }

func startWatchdog(req *request.Request, dir *outdir.Dir, script string) {
	if !req.OnTemporaryNodes() {
		return
	}
	finish, err := launch.StartWatchdog(script, dir.Hidden(""))
	if err == nil { // otherwise the next run removes the files
		dir.OnClose = func() { _ = finish() }
	}
}

// Recover gets back the items that the tasks of a killed run had moved to {out}. It precedes the listing of items.
func Recover(ui *output.UI, req *request.Request) {
	if req.Output.Dir == "" || req.Output.DryRun {
		return
	}
	restored, foreign := outdir.Recover(req.Output.Dir)
	NoteRestored(ui, restored)
	for _, f := range foreign {
		ui.Warnf("%q has the unfinished outputs of %s, and the locks of this file system do not show whether that run is alive\n"+
			"if it was killed, remove only %q and repeat this command: it moves back the items that tasks have moved there",
			f.Path, f.Owner, f.Lock())
	}
}

// WarnKept warns about the files that any run has kept, if they may be the only copies or are large.
func WarnKept(ui *output.UI, req *request.Request) {
	if req.Output.DryRun {
		return
	}
	if req.Output.Bucket != nil {
		warnUnsent(ui, req)
	}
	if dir := req.Output.Dir; dir != "" && userfile.RealPath(dir) != userfile.RealPath(".") {
		ui.Warn(deliver.Reminders(dir)...)
	}
	ui.Warn(deliver.Reminders(".")...)
}

// NoteRestored reports the items that have been moved back.
func NoteRestored(ui *output.UI, paths []string) {
	if len(paths) > 0 {
		ui.Notef("moved %s back from the {out} of unfinished tasks, such as %q", phrase.Count(len(paths), "item"), paths[0])
	}
}
