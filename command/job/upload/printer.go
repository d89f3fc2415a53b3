package upload

import (
	"fmt"
	"io"
	"os"
	"time"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
)

// Printer returns a function that prints the progress of a slow upload: in place on a terminal, and otherwise rarely.
func Printer(w io.Writer, label string) func(Progress) {
	interval, end := 10*time.Second, "\n"
	inPlace := isCharDevice(w)
	if inPlace {
		interval, end = time.Second/4, "\x1b[K\r"
	}
	next := time.Now().Add(max(interval, time.Second))
	printed := false
	return func(p Progress) {
		switch {
		case p.ToSend > 0 && p.Sent == p.ToSend:
			if printed && inPlace {
				_, _ = fmt.Fprint(w, end) // erases the line
			}
			return
		case time.Now().Before(next):
			return
		case p.ToSend == 0:
			_, _ = fmt.Fprintf(w, "reading %s: %d files, %s%s", label, p.Files, sheaf.Size(p.Bytes).Rounded(), end)
		default:
			_, _ = fmt.Fprintf(w, "uploading %s: %s of %s%s", label, sheaf.Size(p.Sent).Rounded(), sheaf.Size(p.ToSend).Rounded(), end)
		}
		next, printed = time.Now().Add(interval), true
	}
}

func isCharDevice(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

// Printers returns a Printer for each upload of a job, by its label. With -q there is none.
func Printers(ui *output.UI) func(label string) func(Progress) {
	return func(label string) func(Progress) {
		if ui.Quiet {
			return nil
		}
		return Printer(ui.Stderr, label)
	}
}
