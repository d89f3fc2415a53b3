package sheaf

import "strings"

// Remedy is advice whose words depend on who reads it. Its sender cannot know them: a command that works on a lasting cluster finds no
// agent after a local run.
type Remedy struct {
	Kind RemedyKind `json:"kind"`
	Run  string     `json:"run,omitempty"` // the arguments that name the run on a command line
}

// RemedyKind says what a [Remedy] asks for.
type RemedyKind string

// The kinds.
const (
	RemedyRetryFailed  RemedyKind = "retry_failed" // run the failed partitions of a run again
	RemedyRetryLost    RemedyKind = "retry_lost"   // make the lost outputs of a run again
	RemedyRepeatAll    RemedyKind = "repeat_all"   // submit all jobs of a pipeline again
	RemedyLargerPieces RemedyKind = "larger_pieces"
	RemedyFitHeader    RemedyKind = "fit_header"
	RemedyCountHeader  RemedyKind = "count_header"
	RemedyCloseQuote   RemedyKind = "close_quote"
	RemedyOneValue     RemedyKind = "one_value_per_line"
	RemedyCutParquet   RemedyKind = "cut_parquet"
	RemedyReadWhole    RemedyKind = "read_whole"
	RemedyNameFormat   RemedyKind = "name_format"
)

// Reader describes who reads a remedy. The zero value has submitted a jobspec to a lasting cluster.
type Reader struct {
	OwnsRuns bool // the runs end with the command
	HasFlags bool // flags define the job
}

// remedyWords has the words for the zero [Reader], and for those who need others.
var remedyWords = map[RemedyKind]struct{ usual, owner, flags string }{
	RemedyRetryFailed: {usual: "to complete the result: agent job retry RUN", owner: "to complete the result, run the command again"},
	RemedyRetryLost: {usual: "to make lost outputs again: agent job retry -lost RUN",
		owner: "to make lost outputs again, repeat the command"},
	RemedyRepeatAll: {usual: "to complete the result, run the pipeline again"},

	RemedyLargerPieces: {usual: "raise max_bytes", flags: "raise -max-bytes"},
	RemedyFitHeader: {usual: "raise max_bytes, or correct header, the number of lines that each piece begins with",
		flags: "raise -max-bytes, or correct -header, the number of lines that each piece begins with"},
	RemedyCountHeader: {usual: "correct header, the number of lines that each piece begins with",
		flags: "correct -header, the number of lines that each piece begins with"},
	RemedyCloseQuote: {usual: `add the missing quote; or write records = "lines" if quotes have no meaning in this file`,
		flags: "add the missing quote; or add -records lines if quotes have no meaning in this file"},
	RemedyOneValue: {usual: `write each value on a line of its own, as jq -c does, or write records = "lines"`,
		flags: "write each value on a line of its own, as jq -c does, or add -records lines"},
	RemedyCutParquet: {usual: `set records to "parquet" to cut it between its row groups`,
		flags: "use -records parquet to cut it between its row groups"},
	RemedyReadWhole: {usual: "convert it to text, plain or compressed by bgzip; or leave records out, so that each file is read whole",
		flags: "convert it to text, plain or compressed by bgzip; or leave -pipe and -records out, so that each file is read whole"},
	RemedyNameFormat: {usual: "repair the file, or set records to the format that it has",
		flags: "repair the file, or set -records to the format that it has"},
}

// For returns the advice for a reader, or "" if a later release has added its kind.
func (r Remedy) For(reader Reader) string {
	switch words := remedyWords[r.Kind]; {
	case reader.OwnsRuns && words.owner != "":
		return words.owner
	case reader.HasFlags && words.flags != "":
		return words.flags
	case r.Run != "":
		return strings.Replace(words.usual, "RUN", r.Run, 1)
	default:
		return words.usual
	}
}
