package run

import (
	"cmp"
	"context"
	"errors"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/run/pieces"
	"github.com/sheaf-run/agent/command/run/place"
	"github.com/sheaf-run/agent/command/run/place/outdir"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/data/records"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// cut replaces the files of a list, or stdin, by their pieces. It returns nil for URLs, which the job's own split cuts. earlierBytes is the
// size of the pieces of the run that is resumed, or 0.
func (s *itemSource) cut(ctx context.Context, list *items.List, earlierBytes int64, concurrency int) (*pieces.Set, error) {
	req := s.req
	o := pieces.Options{
		Pipe:         req.Pieces.Pipe,
		Kind:         req.Pieces.Kind,
		Header:       req.Pieces.Header,
		Settings:     req.Items.Table.Settings,
		MaxBytes:     int64(req.Items.MaxBytes),
		EarlierBytes: earlierBytes,
		Tasks:        cmp.Or(req.Tasks.Jobs, concurrency),
		Stdin:        s.ui.Stdin,
		Shared:       req.Remote.SharedFS && !req.Output.DryRun,
		OnTemp:       func(dir *outdir.Dir) { place.RemoveAfterKill(req, dir) },
	}
	if list.Kind == items.Staged {
		err := cutURLs(list, req.Args[0], o)
		if err == nil && o.Header == nil && list.Split.Header > 0 {
			s.ui.Notef("each piece begins with the first line of its file; if that is no header, add -no-header")
		}
		return nil, err
	}
	set, err := pieces.Cut(ctx, list, o)
	if err != nil {
		return nil, err
	}
	s.ui.Warn(set.Warnings...)
	if name, line, number := set.DoubtfulHeader(); name != "" {
		return nil, errors.Join(exit.Usagef("cannot tell whether line %d of %q is a header: %q\n"+
			"if it is, add -header %[1]d to repeat it in each piece; if not, add -header %[4]d",
			number, name, workload.Shorten(line), number-1),
			set.Close())
	}
	const remedy = "add -records csv to repeat its first line in each piece, or else -records lines"
	if name, hasNames := set.TableCutAsLines(); hasNames {
		return nil, errors.Join(exit.Usagef("%s begins with the names of columns, which only its first piece would get\n"+remedy,
			phrase.Escape(name)), set.Close())
	} else if name != "" {
		s.ui.Warnf("%s looks like a table, but is cut as lines without a header; "+remedy, phrase.Escape(name))
	}
	if list.Len() == 0 {
		s.ui.Warn("the input is empty, so nothing runs")
	}
	return set, nil
}

// cutURLs lets the job's own split cut the files of a URL.
func cutURLs(list *items.List, url string, o pieces.Options) error {
	s := list.Split
	s.Records = cmp.Or(o.Kind, records.KindByName(url))
	if s.Records == "" {
		return exit.Usagef("the format of %q does not follow from its name\nadd -records lines, or another kind", url)
	}
	if o.Header != nil {
		s.Header, s.NoHeader = *o.Header, *o.Header == 0
	} else if s.Records == sheaf.RecordsCSV {
		s.Header = 1
	}
	s.Each, s.BatchSize = false, 1
	s.Stdin = o.Pipe
	s.MaxBytes = sheaf.Size(o.MaxBytes)
	s.Separator, s.Quotes = o.Separator, o.Quotes
	return nil
}

// closeSelection removes the temporary files of pieces, if the selection has any.
func closeSelection(ui *output.UI, s workload.Selection) {
	if err := s.Pieces.Close(); err != nil {
		ui.Warn(err.Error() + "\nadd -o DIR, and name the output with {out}")
	}
}
