package run

import (
	"context"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/term"

	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/cmdline"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/userfile"
	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/sheaf"
)

// listItems lists the items that the arguments before "--" and the flags name, or else those on stdin if the command uses any.
func (r *Runner) listItems(ctx context.Context, args, command []string) (list *items.List, err error) {
	if r.pieceFlags.isSet() {
		r.recoverOutDir()
		if list, err = r.listPieces(ctx, args, command); err != nil {
			return nil, err
		}
		return list, r.adoptOrphan(ctx)
	}
	f := &r.itemFlags
	o := items.Options{Args: args, Null: f.table.Null, BatchSize: f.batchSize, MaxBytes: int64(f.maxBytes), GroupBy: f.groupBy,
		Uneven: f.uneven, OutDir: r.outputFlags.dir}
	if o.Sweep, err = r.Builder.ParseSweep(f.sweeps); err != nil {
		return nil, err
	}
	words := slices.AppendSeq(slices.Clone(command), maps.Values(r.taskFlags.env))
	switch {
	case f.rows != "":
		r.fromStdin = f.rows == "-"
		f.table.Names, f.table.NullFlag = cmdline.Names(words...), "-0"
		if o.Rows, err = r.Builder.ReadRows(ctx, f.rows, f.table); err != nil {
			return nil, err
		}
		r.noteHeader(o.Rows.Rows)
	case len(args) == 0 && len(o.Sweep) == 0 && !isTerminal(r.UI.Stdin) &&
		(f.needItems() || r.workerFlags.enabled || cmdline.HasPlaceholder(words...)):
		r.fromStdin, o.Stdin = true, r.UI.Stdin
	}
	if err := r.prepareResume(&o, command); err != nil {
		return nil, err
	}
	if err := r.adoptOrphan(ctx); err != nil {
		return nil, err
	}
	r.recoverOutDir()
	if list, err = r.readItems(ctx, o); err != nil {
		return nil, err
	}
	if o.Stdin != nil && list.Len() == 0 {
		r.UI.Warn("standard input has no items, so nothing runs")
	}
	return list, nil
}

// readItems lists the items, and reports those that it leaves out.
func (r *Runner) readItems(ctx context.Context, o items.Options) (*items.List, error) {
	o.Streams = []io.Writer{r.UI.Stdout, r.UI.Stderr}
	list, err := items.Read(ctx, o)
	if err != nil {
		return nil, err
	}
	r.UI.Warn(list.Warnings...)
	for _, note := range list.Notes {
		r.UI.Notef("%s", note)
	}
	return list, nil
}

// noteHeader tells that the first line of a table is no row, unless the command uses its names or it stands above numbers.
func (r *Runner) noteHeader(table *sheaf.Rows) {
	f := &r.itemFlags
	if f.table.NoHeader || r.workerFlags.enabled || !dialect.IsTable(f.rows) && f.table.Separator == "" && f.table.Quotes == "" {
		return
	}
	isNumber := func(s string) bool {
		_, err := strconv.ParseFloat(strings.TrimSpace(s), 64)
		return err == nil
	}
	for row := range table.All() {
		for i, name := range table.Columns {
			if !isNumber(name) && (slices.Contains(f.table.Names, name) || isNumber(row[i])) {
				return
			}
		}
		break
	}
	r.UI.Notef("the first line of %q names the columns and gets no task: %q; if it has values, add -no-header", f.rows,
		output.Shorten(strings.Join(table.Columns, ","), maxMessageBytes))
}

func isTerminal(stdin io.Reader) bool {
	f, ok := stdin.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// noteSingleRun says what becomes of a pipe or a file as stdin if there are no items: parallel and xargs would run a task for each line.
func (r *Runner) noteSingleRun() {
	in, ok := r.UI.Stdin.(*os.File)
	if !ok || !r.once() || r.remoteFlags.detach { // a detached task gets no stdin
		return
	}
	if info, err := in.Stat(); err == nil && (info.Mode().IsRegular() || info.Mode()&os.ModeNamedPipe != 0) {
		r.UI.Progressf("the command runs once, with this standard input; for a task per line, add {} to it")
	}
}

// warnUnreadStdin warns if data was piped into the command, and neither the command nor its task has read it.
func (r *Runner) warnUnreadStdin() {
	in, ok := r.UI.Stdin.(*os.File)
	if !ok || r.fromStdin {
		return
	}
	info, err := in.Stat()
	if err != nil {
		return
	}
	offset, _ := in.Seek(0, io.SeekCurrent) // it matters only for files
	switch unread := info.Mode().IsRegular() && info.Size() > 0 && offset == 0 ||
		info.Mode()&os.ModeNamedPipe != 0 && userfile.HasData(in); {
	case unread && r.once():
		r.UI.Warn("the command ran once, and left data on standard input unread\nto run it for each line, add {} to it")
	case unread:
		r.UI.Warn("standard input has data, but tasks with items do not get it\nredirect it from /dev/null")
	}
}
