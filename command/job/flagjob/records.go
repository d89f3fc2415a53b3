package flagjob

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/sheaf"
)

// recordFlags cut large files between their records.
type recordFlags struct {
	kind     string
	maxBytes string
	header   int
	flags    *pflag.FlagSet
}

func (f *recordFlags) bind(c *cobra.Command) {
	f.flags = c.Flags()
	c.Flags().StringVar(&f.kind, "records", "",
		"cut large files between records of this `KIND`: csv, lines, jsonl, fasta, fastq or parquet")
	c.Flags().StringVar(&f.maxBytes, "max-bytes", "",
		"`SIZE` of a partition's files, or with -records, of a piece; default for pieces: 64MiB")
	c.Flags().IntVar(&f.header, "header", 0, "with -records, begin each piece with the first `N` lines of its file")
}

// isSet reports whether a flag is set.
func (f *recordFlags) isSet() bool { return f.kind != "" || f.maxBytes != "" || f.hasHeader() }

// hasHeader reports whether -header is stated. It may be 0.
func (f *recordFlags) hasHeader() bool {
	return f.header != 0 || f.flags != nil && f.flags.Changed("header")
}

// apply changes the split by the flags that are set. The caller checks the job.
func (f *recordFlags) apply(s *sheaf.Split) error {
	if f.kind != "" {
		s.Records, s.BatchSize = f.kind, max(s.BatchSize, 1)
	}
	if f.maxBytes != "" {
		size, err := ParseMaxBytes(f.maxBytes)
		if err != nil {
			return err
		}
		s.MaxBytes = size
	}
	if f.hasHeader() {
		s.Header, s.NoHeader = f.header, f.header == 0
	}
	return nil
}
