package run

import (
	"context"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"golang.org/x/term"

	"github.com/sheaf-run/agent/command/job/flagjob"
	"github.com/sheaf-run/agent/command/run/cmdline"
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/resume/uptodate"
)

// itemSource is where the items of a request come from. Tables are read first, and files are listed only after the state of earlier runs
// has been recovered.
type itemSource struct {
	ui        *output.UI
	req       *request.Request
	options   items.Options
	fromStdin bool
}

// openSource finds the source of the items: the arguments before "--" and the flags, or else stdin if the command uses any.
func openSource(ctx context.Context, ui *output.UI, builder *flagjob.Builder, req *request.Request) (*itemSource, error) {
	s := &itemSource{ui: ui, req: req, options: items.Options{Args: req.Args, OutDir: req.Output.Dir}}
	if b := req.Output.Bucket; b != nil {
		s.options.OutBucket = new(b.Location())
	}
	if req.Pieces.IsSet() {
		s.fromStdin = len(req.Args) == 0
		if s.fromStdin && isTerminal(ui.Stdin) {
			return nil, exit.Usagef("-pipe and -records need something to cut\nname files before --, or pipe data into the command")
		}
		return s, nil
	}

	f, o := &req.Items, &s.options
	o.Null, o.GroupBy, o.Uneven = f.Table.Null, f.GroupBy, f.Uneven
	o.BatchSize, o.MaxBytes = f.BatchSize, int64(f.MaxBytes)
	o.ListsObjects = req.Resume.SkipsItems() || req.Done.IsSet() || o.OutBucket != nil || o.GroupBy != "" && !o.Uneven
	o.DoneFile = req.Done.File
	var err error
	if o.Sweep, err = builder.ParseSweep(f.Sweeps); err != nil {
		return nil, err
	}
	words := slices.AppendSeq(slices.Clone(req.Command), maps.Values(req.Tasks.Env))
	hasPlaceholder := cmdline.HasPlaceholder
	if isNull(ui.Stdin) { // as under cron, where the command should do what it does in a terminal
		hasPlaceholder = cmdline.HasItemPlaceholder
	}
	usesItems := f.AreRequired() || req.Worker || hasPlaceholder(words...) || req.Done.IsSet() && !isNull(ui.Stdin)
	switch {
	case f.Rows != "":
		return s, s.readRows(ctx, builder, words)
	case s.HasItems():
	case usesItems && !isTerminal(ui.Stdin):
		s.fromStdin, o.Stdin = true, ui.Stdin
	case req.Resume.Mode == uptodate.OnlyFailed: // the journal has the list that was piped into the earlier run
		s.fromStdin, o.Stdin = true, strings.NewReader("")
	case req.Resume.Mode == uptodate.Resume && workload.DataOnStdin(ui) != nil:
		return nil, exit.Usagef("-resume cannot compare the standard input of a command without items\n" +
			"give the command a file to open, and redirect stdin from /dev/null")
	}
	return s, nil
}

// HasItems reports whether there is a list, which may be empty. Without one the command runs once.
func (s *itemSource) HasItems() bool {
	o := &s.options
	return s.fromStdin || len(o.Args) > 0 || o.Rows != nil || len(o.Sweep) > 0
}

// List lists the items. j may be nil. concurrency is the number of tasks that the target runs at a time.
func (s *itemSource) List(ctx context.Context, earlier *uptodate.Earlier, concurrency int) (workload.Selection, error) {
	o := s.options
	o.Streams = []io.Writer{s.ui.Stdout, s.ui.Stderr}
	o.OnListed = s.ui.Counter("listed %s items")
	if s.req.Resume.SkipsItems() && !s.req.Pieces.IsSet() {
		o.Amend, o.Spent = earlier.Amend, earlier.Spent
	}
	list, err := items.Read(ctx, o)
	if err != nil {
		return workload.Selection{}, err
	}
	s.ui.Warn(list.Warnings...)
	for _, note := range list.Notes {
		s.ui.Notef("%s", note)
	}
	if o.Stdin != nil && list.Len() == 0 {
		s.ui.Warn("standard input has no items, so nothing runs")
	}
	selection := workload.Selection{List: list, FromStdin: s.fromStdin}
	if s.req.Pieces.IsSet() {
		selection.Pieces, err = s.cut(ctx, list, earlier.PieceBytes(), concurrency)
	}
	return selection, err
}

func isTerminal(stdin io.Reader) bool {
	f, ok := stdin.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

func isNull(stdin io.Reader) bool {
	f, ok := stdin.(*os.File)
	if !ok {
		return false
	}
	info, _ := f.Stat() // SameFile accepts nil
	null, _ := os.Stat(os.DevNull)
	return os.SameFile(info, null)
}
