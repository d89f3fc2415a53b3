package sheaf

// Split is the rule that divides the input files into partitions. A BatchSize of 0 means unlimited: the default (1, or
// unlimited if MaxBytes or GroupBy is set) is already filled in.
type Split struct {
	BasePath   string `json:"base_path,omitempty"`  // absolute, clean; "" means the language's default
	Glob       string `json:"glob,omitempty"`       // which files and directories to read
	Match      string `json:"match,omitempty"`      // MatchAny, MatchFiles, MatchDirs, or "" to let the glob decide
	BatchSize  int    `json:"batch_size,omitempty"` // items per partition
	MaxBytes   Size   `json:"max_bytes,omitempty"`  // per partition; a larger file gets its own
	Partitions int    `json:"partitions,omitempty"` // this many, of nearly equal bytes
	Stable     bool   `json:"stable,omitempty"`     // batches hardly change when files come and go
	GroupBy    string `json:"group_by,omitempty"`   // RE2; with Rows, Sweep or From, the name of a column
	// GroupAlso has the other columns of a group_by that is a list.
	GroupAlso  []string `json:"group_also,omitempty"`
	GroupRest  string   `json:"group_rest,omitempty"`  // GroupRestError, GroupRestKeep or GroupRestDrop: paths without a group or partner
	AllowEmpty bool     `json:"allow_empty,omitempty"` // succeed if nothing matches
	SkipHidden bool     `json:"skip_hidden,omitempty"` // a ** in Glob matches no name with a leading dot
	// SkipDotfiles keeps all wildcards from matching the leading dot of a name, as in a shell. Servers set it, unless skip_hidden is false.
	SkipDotfiles bool `json:"skip_dotfiles,omitempty"`
	// TakesHidden and NoHeader stand for a stated skip_hidden = false and header = 0.
	TakesHidden bool `json:"-"`
	NoHeader    bool `json:"-"`

	Combine *Combine `json:"combine,omitempty"` // replaces Glob and BasePath

	// At most one of these gives each partition an item of its own, or a batch of items; see [Split.Batched].
	Each    bool        `json:"each,omitempty"`    // one file, directory or tuple per partition
	Rows    *Rows       `json:"rows,omitempty"`    // one row of a table per partition
	Sweep   []Parameter `json:"sweep,omitempty"`   // one combination of values per partition
	Records string      `json:"records,omitempty"` // cuts files between records into pieces of at most MaxBytes
	Header  int         `json:"header,omitempty"`  // number of lines that each piece of a file begins with
	Stdin   bool        `json:"stdin,omitempty"`   // with Records: tasks read their piece from standard input, not from a file

	// Separator and Quotes set the dialect of the table in Rows, or of CSV records. If empty, they are detected.
	Separator string `json:"separator,omitempty"` // one ASCII character
	Quotes    string `json:"quotes,omitempty"`    // QuotesDouble, QuotesBackslash, QuotesEscape or QuotesNone
	// Comments says whether the rows of a table that begin with # are dropped or kept. If it is nil, a job with files rejects them.
	Comments *bool `json:"comments,omitempty"`

	Listed *Listed `json:"listed,omitempty"` // with Rows: each row names a file of the inputs

	Sheet *Sheet `json:"sheet,omitempty"` // like Rows, but another job writes the table

	From *From `json:"from,omitempty"` // takes the rows from other jobs; Sweep, GroupBy and Glob then apply to those

	// Limit keeps only the first rows, combinations or partitions, for a trial. Rows that GroupBy or Ties join count as one.
	Limit int   `json:"limit,omitempty"`
	Ties  []Tie `json:"ties,omitempty"` // what later stages gather or pair

	// NamedBy has the columns whose values name a partition in a pipeline that gathers, pairs or scatters.
	NamedBy []string `json:"named_by,omitempty"`
}

// Tie joins two rows of a table if the columns Own of one have the same values as the columns Other of the second. Without columns, it
// joins all rows.
type Tie struct {
	Own   []string `json:"own,omitempty"`   // of the row that reads
	Other []string `json:"other,omitempty"` // of the row that is read
}

// Sheet is a table in the result of another job. The job has that output as the input [SheetInput], which tasks do not see.
type Sheet struct {
	Path string `json:"path"` // below the output
	// Columns are those that the job and its later stages use. A name that only a script's variable gives stands for the column with that
	// variable.
	Columns []string `json:"columns,omitempty"`
	// Source replaces the input in the job that [Job.DetachSheet] returns.
	Source string `json:"-"`
}

// SheetInput is the name of the input with a [Sheet].
const SheetInput = "sheaf-rows"

// From gives a job the rows of the jobs that write some of its inputs. Those jobs are upstream of it, and it is downstream of them.
// The fields after Inputs are copied from the upstream jobs when their file is read.
type From struct {
	Inputs  []string `json:"inputs"`            // in which a task sees only the partitions that match its row
	Columns []string `json:"columns,omitempty"` // of the first job's rows, or [ItemColumn] if that has none; then those that stages add
	Used    []string `json:"used,omitempty"`    // the columns that upstream jobs use, which tell the partitions apart
	// Filtered lists the inputs that an output with allow_empty may have left empty. The task of such a partition does not run.
	Filtered []string `json:"filtered,omitempty"`

	// Key has the columns that tell the rows apart. It is nil if this stage and all before it have a partition for each row of a table.
	Key []string `json:"key,omitempty"`
	// Pairs is set if the jobs of Inputs have different partitions.
	Pairs bool `json:"pairs,omitempty"`
	// HasItem is set if the first of several columns is the item: the first job has no other.
	HasItem bool `json:"has_item,omitempty"`
}

// PartColumn is the column that the glob of a stage adds. It has the path of a match below its input.
const PartColumn = "part"

// ItemColumn is the only column of a job whose upstream job splits files. It has the path of the item below its input, or its group's key.
const ItemColumn = "item"

// Listed names the columns of a table that is a listing of the inputs. A partition gets only the files of its rows, and nobody lists the
// inputs again.
type Listed struct {
	// Paths are the columns with paths below the mounts. The first has the file. Tasks get all of them as paths that they can open.
	Paths    []string `json:"paths"`
	Size     string   `json:"size"`     // the column with the file's size in bytes
	Identity string   `json:"identity"` // the column with its [Atom.Identity]; a task reads that version, or fails
}

// Values of Split.Quotes: how a table writes values that contain separators, line ends or quotes.
const (
	QuotesDouble    = "double"    // in quotes, where "" is a quote (RFC 4180)
	QuotesBackslash = "backslash" // in quotes, where \" is a quote and \\ a backslash (Spark)
	QuotesEscape    = "escape"    // like QuotesBackslash, but a backslash also escapes outside quotes (MySQL)
	QuotesNone      = "none"      // not at all: quotes are text
)

// Kinds of records, for Split.Records.
const (
	RecordsCSV   = "csv" // a quoted field may contain newlines
	RecordsLines = "lines"
	RecordsJSONL = "jsonl"
	RecordsFASTA = "fasta"
	RecordsFASTQ = "fastq"

	RecordsParquet = "parquet" // a record is a row group
)

// Rows is a table with a row for each partition. All values are text.
type Rows struct {
	File    string   `json:"file,omitempty"` // from which the rows were read; for people
	Columns []string `json:"columns"`        // their names; "1", "2" and so on if the table has none

	// Values is set in a submission. The servers keep the rows apart from the job, with their number and digest.
	Values [][]string `json:"values,omitempty"`
	Count  int        `json:"count,omitempty"`  // number of rows; set by the servers
	Digest string     `json:"digest,omitempty"` // of the rows; set by the servers

	// Packed replaces Values in a table that was read from a file, because Values needs 16 more bytes for each value. Each
	// block is a JSON array of rows without its outer brackets, and Count is the number of all rows. Package api sends
	// them as "values".
	Packed [][]byte `json:"-"`
}

// Parameter is a name with the values that a sweep combines. A value "a..b" stands for all integers from a to b.
type Parameter struct {
	Name   string   `json:"name"`   // tasks read it as ${row.NAME}
	Values []string `json:"values"` // one for each combination
}

// Values of Split.Match and Split.GroupRest.
const (
	MatchAny   = "any"
	MatchFiles = "files"
	MatchDirs  = "dirs"

	GroupRestError = "error"
	GroupRestKeep  = "keep"
	GroupRestDrop  = "drop"
)

// Combine joins several inputs into tuples. Kind is "cross", "union", "join", "group", or "over" for a leaf. Only
// leaves have Over.
type Combine struct {
	Kind string    `json:"kind"`         // "cross", "union", "join", "group" or "over"
	Of   []Combine `json:"of,omitempty"` // the operands
	Over *Over     `json:"over,omitempty"`
}

// Over is the part of one input in a combination.
type Over struct {
	Input string `json:"input"`           // its name
	Glob  string `json:"glob,omitempty"`  // relative to the input's mount
	Match string `json:"match,omitempty"` // MatchAny, MatchFiles or MatchDirs
	Key   string `json:"key,omitempty"`   // RE2, for join and group
	Outer bool   `json:"outer,omitempty"` // in a join, keep keys that this input does not have
}
