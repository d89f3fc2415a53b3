package request

import (
	"slices"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/sheaf"
)

// maxHeaderLines is the limit of a jobspec's header.
const maxHeaderLines = 1000

// recordKinds are the values of -records. Without one, the names of the files decide.
var recordKinds = []string{"", sheaf.RecordsLines, sheaf.RecordsCSV, sheaf.RecordsJSONL, sheaf.RecordsFASTA, sheaf.RecordsFASTQ,
	sheaf.RecordsParquet}

// Pieces says how to cut files between their records.
type Pieces struct {
	Pipe   bool
	Kind   string
	Header *int // lines; nil lets the kind decide

	headerLines int
}

func (f *Pieces) bind(flags *pflag.FlagSet) {
	flags.BoolVar(&f.Pipe, "pipe", false, "cut the files, or stdin, between records, and give each task a piece on its stdin")
	flags.StringVar(&f.Kind, "records", "",
		"cut between records of this `KIND`: lines, csv, jsonl, fasta, fastq or parquet; without -pipe, {} is the piece")
	flags.IntVar(&f.headerLines, "header", 0,
		"begin each piece with the first `N` lines of its file; default: up to the column names. With -rows, 1 says that it has names")
}

// IsSet reports whether the items are pieces.
func (f *Pieces) IsSet() bool { return f.Pipe || f.Kind != "" }

func (f *Pieces) check(flags *pflag.FlagSet, table *rows.Options) error {
	if !f.IsSet() {
		switch table.HasHeader = flags.Changed("header"); {
		case !table.HasHeader:
		case !flags.Changed("rows"):
			return exit.Usagef("-header needs -rows, -pipe or -records")
		case f.headerLines != 1 || table.NoHeader:
			return exit.Usagef("with -rows, write either -header 1 or -no-header")
		}
		return nil
	}
	for _, name := range []string{"n", "group-by", "uneven", "rows", "sweep", "0"} {
		if flags.Changed(name) {
			return exit.Usagef("-%s cannot be combined with -pipe and -records\nset the size of the pieces with -max-bytes", name)
		}
	}
	switch {
	case !slices.Contains(recordKinds, f.Kind):
		return exit.Usagef("-records %q: write lines, csv, jsonl, fasta, fastq or parquet", f.Kind)
	case f.headerLines < 0 || f.headerLines > maxHeaderLines:
		return exit.Usagef("-header %d: must be from 0 to %d", f.headerLines, maxHeaderLines)
	case table.NoHeader && f.headerLines > 0:
		return exit.Usagef("-header and -no-header cannot be combined")
	}
	if flags.Changed("header") || table.NoHeader {
		f.Header = &f.headerLines
	}
	if table.Separator == "tab" || table.Separator == `\t` {
		table.Separator = "\t"
	}
	if err := sheaf.CheckDialect(table.Separator, table.Quotes); err != nil {
		return err
	}
	return nil
}
