package workload

import (
	"io"
	"io/fs"
	"os"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// statStdin returns the caller's stdin and its attributes, or nil if it is no open file.
func statStdin(ui *output.UI) (*os.File, fs.FileInfo) {
	in, ok := ui.Stdin.(*os.File)
	if !ok {
		return nil, nil
	}
	info, err := in.Stat()
	if err != nil {
		return nil, nil
	}
	return in, info
}

// DataOnStdin returns the caller's stdin if it is neither a terminal nor /dev/null. Otherwise it returns nil.
func DataOnStdin(ui *output.UI) *os.File {
	in, info := statStdin(ui)
	if in == nil || info.Mode()&fs.ModeCharDevice != 0 {
		return nil
	}
	return in
}

// GetsStdin reports whether the only task gets the caller's stdin. One that is resumed must not depend on it.
func (w *Work) GetsStdin() bool { return w.Once() && !w.Request.Resume.SkipsItems() }

// StdinData is DataOnStdin if the only task gets it.
func (w *Work) StdinData(ui *output.UI) *os.File {
	if !w.GetsStdin() {
		return nil
	}
	return DataOnStdin(ui)
}

// CheckStdinForRetries rejects -retries and -max-memory for a task that reads the caller's data: its next attempt would get only the rest.
func (w *Work) CheckStdinForRetries(ui *output.UI) error {
	if !w.Request.MayRetry() || w.StdinData(ui) == nil {
		return nil
	}
	flag := "-max-memory"
	if w.Request.Failure.Retries > 0 {
		flag = "-retries"
	}
	return exit.Usagef("%s runs the command again, but its stdin can be read only once\n"+
		"give the command a file to open, and redirect stdin from /dev/null", flag)
}

// NoteSingleRun says what becomes of a pipe or a file as stdin if there are no items: parallel and xargs would run a task for each line.
func (w *Work) NoteSingleRun(ui *output.UI) {
	in, info := statStdin(ui)
	if in == nil || !w.Once() || w.Request.Remote.Detach { // a detached task gets no stdin
		return
	}
	if info.Mode().IsRegular() || info.Mode()&fs.ModeNamedPipe != 0 {
		ui.Progressf("the command runs once, with this standard input; for a task per line, add {} to it")
	}
}

// WarnUnreadStdin warns if data was piped into the command, and neither the command nor its task has read it.
func (w *Work) WarnUnreadStdin(ui *output.UI) {
	in, info := statStdin(ui)
	if in == nil || w.FromStdin || !isUnread(in, info) {
		return
	}
	if w.Once() {
		ui.Warn("the command ran once, and left data on standard input unread\nto run it for each line, add {} to it")
	} else {
		ui.Warn("standard input has data, but tasks with items do not get it\nredirect it from /dev/null")
	}
}

func isUnread(in *os.File, info fs.FileInfo) bool {
	if info.Mode().IsRegular() {
		offset, _ := in.Seek(0, io.SeekCurrent) // regular files can seek
		return info.Size() > 0 && offset == 0
	}
	return info.Mode()&fs.ModeNamedPipe != 0 && userfile.HasData(in)
}
