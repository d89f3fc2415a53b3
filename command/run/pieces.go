package run

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/exit"
	"github.com/sheaf-run/agent/command/localagent"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/pieces"
	"github.com/sheaf-run/agent/data/records"
	"github.com/sheaf-run/agent/internal/launcher"
	"github.com/sheaf-run/agent/sheaf"
)

// maxHeaderLines is the limit of a jobspec's header.
const maxHeaderLines = 1000

// pieceFlags cut files between their records.
type pieceFlags struct {
	pipe        bool
	kind        string
	headerLines int

	header *int // nil lets the kind decide
}

func (f *pieceFlags) bind(flags *pflag.FlagSet) {
	flags.BoolVar(&f.pipe, "pipe", false, "cut the files, or stdin, between records, and give each task a piece on its stdin")
	flags.StringVar(&f.kind, "records", "",
		"cut between records of this `KIND`: lines, csv, jsonl, fasta, fastq or parquet; without -pipe, {} is the piece")
	flags.IntVar(&f.headerLines, "header", 0, "begin each piece with the first `N` lines of its file; default: up to the column names")
}

// isSet reports whether the items are pieces.
func (f *pieceFlags) isSet() bool { return f.pipe || f.kind != "" }

func (f *pieceFlags) check(flags *pflag.FlagSet, others *itemFlags) error {
	if !f.isSet() {
		if flags.Changed("header") {
			return exit.Usagef("-header needs -pipe or -records")
		}
		return nil
	}
	for _, name := range []string{"n", "group-by", "uneven", "rows", "sweep", "0"} {
		if flags.Changed(name) {
			return exit.Usagef("-%s cannot be combined with -pipe and -records\nset the size of the pieces with -max-bytes", name)
		}
	}
	switch kinds := []string{"", sheaf.RecordsLines, sheaf.RecordsCSV, sheaf.RecordsJSONL, sheaf.RecordsFASTA, sheaf.RecordsFASTQ,
		sheaf.RecordsParquet}; {
	case !slices.Contains(kinds, f.kind):
		return exit.Usagef("-records %q: write lines, csv, jsonl, fasta, fastq or parquet", f.kind)
	case f.headerLines < 0 || f.headerLines > maxHeaderLines:
		return exit.Usagef("-header %d: must be from 0 to %d", f.headerLines, maxHeaderLines)
	case others.table.NoHeader && f.headerLines > 0:
		return exit.Usagef("-header and -no-header cannot be combined")
	}
	if flags.Changed("header") || others.table.NoHeader {
		f.header = &f.headerLines
	}
	if s := &others.table.Separator; *s == "tab" || *s == `\t` {
		*s = "\t"
	}
	if err := sheaf.CheckDialect(others.table.Separator, others.table.Quotes); err != nil {
		return err
	}
	return nil
}

// listPieces lists the files, and cuts them or stdin into pieces.
func (r *Runner) listPieces(ctx context.Context, args, command []string) (*items.List, error) {
	if len(args) == 0 && isTerminal(r.UI.Stdin) {
		return nil, exit.Usagef("-pipe and -records need something to cut\nname files before --, or pipe data into the command")
	}
	r.fromStdin = len(args) == 0
	list, err := r.readItems(ctx, items.Options{Args: args, OutDir: r.outputFlags.dir})
	if err != nil {
		return nil, err
	}
	f := &r.pieceFlags
	o := pieces.Options{Pipe: f.pipe, Kind: f.kind, MaxBytes: int64(r.itemFlags.maxBytes), Header: f.header,
		Settings: r.itemFlags.table.Settings, Tasks: cmp.Or(r.taskFlags.jobs, r.target.concurrency()), Stdin: r.UI.Stdin,
		Shared: r.remoteFlags.sharedFS && r.taskFlags.on != localName && !r.outputFlags.dryRun, OnTemp: r.removeAfterKill}
	if list.Kind == items.Staged {
		if err = cutURLs(list, args[0], o); err == nil && o.Header == nil && list.Split.Header > 0 {
			r.UI.Notef("each piece begins with the first line of its file; if that is no header, add -no-header")
		}
		return list, err
	}
	if err := r.openJournal(args, command); err != nil {
		return nil, err
	}
	o.EarlierBytes = r.journal.PieceBytes()
	if r.pieces, err = pieces.Cut(ctx, list, o); err != nil {
		return nil, err
	}
	r.UI.Warn(r.pieces.Warnings...)
	if name, line, number := r.pieces.DoubtfulHeader(); name != "" {
		r.UI.Warnf("line %d of %q is repeated in each piece: %q\nif it is no header, add -header %d, or else -header %[1]d", number, name,
			output.Shorten(line, maxMessageBytes), number-1)
	}
	if name := r.pieces.TableCutAsLines(); name != "" {
		r.UI.Warnf("%s looks like a table, but is cut as lines without a header; add -records csv to repeat its first line in each "+
			"piece, or else -records lines", output.Escape(name))
	}
	if list.Len() == 0 {
		r.UI.Warn("the input is empty, so nothing runs")
	}
	return list, nil
}

// cutURLs lets the job's own split cut the files of a URL.
func cutURLs(list *items.List, url string, o pieces.Options) error {
	s := list.Split
	if s.Records = cmp.Or(o.Kind, records.KindByName(url)); s.Records == "" {
		return exit.Usagef("the format of %q does not follow from its name\nadd -records lines, or another kind", url)
	}
	if o.Header != nil {
		s.Header = *o.Header
	} else if s.Records == sheaf.RecordsCSV {
		s.Header = 1
	}
	s.Each, s.BatchSize, s.Stdin, s.MaxBytes, s.Separator, s.Quotes = false, 1, o.Pipe, sheaf.Size(o.MaxBytes), o.Separator, o.Quotes
	return nil
}

// providePieces makes the tasks of a local agent get their pieces.
func (r *Runner) providePieces(ctx context.Context, shell *localagent.Shell) {
	if r.pieces == nil {
		return
	}
	ctx = context.WithoutCancel(ctx) // Ctrl-C stops the tasks, and does not fail them
	if r.pieceFlags.pipe {
		shell.OpenStdin = func(partition int) (launcher.FileRange, error) {
			return r.pieces.OpenStdin(ctx, r.pieceIndex(partition))
		}
		return
	}
	next := shell.BeforeAttempt
	shell.BeforeAttempt = func(partition int) error {
		if err := r.pieces.Stage(ctx, r.pieceIndex(partition)); err != nil || next == nil {
			return err
		}
		return next(partition)
	}
}

func (r *Runner) pieceIndex(partition int) int { return int(r.plan.Items(partition)[0]) }

// finishPiece frees the disk space of a partition that has ended.
func (r *Runner) finishPiece(partition int) {
	if r.pieces != nil {
		r.pieces.Finish(r.pieceIndex(partition))
	}
}

// closePieces removes the temporary files.
func (r *Runner) closePieces() {
	if err := r.pieces.Close(); err != nil {
		r.UI.Warn(err.Error() + "\nadd -o DIR, and name the output with {out}")
	}
}

// warnStalePieces warns about outputs of an earlier run that had more pieces or batches: a glob over -o would count records twice.
func (r *Runner) warnStalePieces() {
	var name, noun string
	switch {
	case !r.command.UsesOut():
	case r.pieces != nil:
		name, noun = r.pieces.StaleOutput(r.outputFlags.dir), "pieces"
	case r.list.Numbered() && r.list.Len() > 0 && r.list.Out(0) != "":
		name, noun = r.staleBatch(), "batches"
	}
	if name != "" {
		r.UI.Warnf("%q is left from a run with more %s, so -o has some records twice\nremove the old outputs, and run again", name, noun)
	}
}

// staleBatch returns an output with the number after that of the last batch, or "". A resumed run reports its own leftovers.
func (r *Runner) staleBatch() string {
	entries, _ := os.ReadDir(r.outputFlags.dir) // a missing directory has none
	for _, e := range entries {
		if strings.TrimSuffix(e.Name(), strings.TrimLeft(e.Name(), "0123456789")) != strconv.Itoa(r.list.Len()+1) {
			continue
		}
		if info, err := e.Info(); err == nil && (!r.resumeFlags.resume || !r.journal.WrittenEarlier(info)) {
			return filepath.Join(r.outputFlags.dir, e.Name())
		}
	}
	return ""
}
