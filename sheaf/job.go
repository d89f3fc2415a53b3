package sheaf

import (
	"slices"
	"time"
)

// Job is a complete job: its creator, normally package jobspec, has filled in the defaults. The API uses its JSON
// form.
//
// A new field, at any depth, needs a row in jobspec/fields_table_test.go.
type Job struct {
	Name        string            `json:"name"`              // runs of one name share history and reuse
	Type        string            `json:"type"`              // JobBatch or JobOps
	Region      string            `json:"region,omitempty"`  // to which the command line submits it
	Namespace   string            `json:"namespace"`         // of the job, its results and its secrets; default: "default"
	Datacenters []string          `json:"datacenters"`       // where it may run, with wildcards; default: all
	Priority    int               `json:"priority"`          // 1..100; default: 50
	Count       int               `json:"count,omitempty"`   // number of partitions without a split; default: 1
	Timeout     Duration          `json:"timeout,omitempty"` // of the whole run
	Reuse       bool              `json:"reuse,omitempty"`   // run only what has changed since earlier runs
	ByTime      bool              `json:"by_time,omitempty"` // compare local files by size and modification time, and read none
	Isolation   string            `json:"isolation"`         // IsolationPartition or IsolationRun
	Backups     bool              `json:"backups"`           // a slow partition may get a second attempt, on another node
	Copies      int               `json:"copies,omitempty"`  // on how many clients its results are kept, 1 or 2; default: 2
	Meta        map[string]string `json:"meta,omitempty"`    // free text that stays with the job
	Compat      []string          `json:"compat,omitempty"`  // with "bacalhau", tasks also get its variables
	After       []string          `json:"after,omitempty"`   // jobs or runs that must succeed first
	Inputs      []Input           `json:"inputs,omitempty"`  // files that tasks read
	Split       *Split            `json:"split,omitempty"`
	Parallelism *Parallelism      `json:"parallelism,omitempty"`
	Task        Task              `json:"task"`
	Outputs     []Output          `json:"outputs,omitempty"` // directories that tasks write
	Retry       Retry             `json:"retry"`
	Failure     Failure           `json:"failure"`
	Constraints []Constraint      `json:"constraints,omitempty"` // that a node must meet
	Affinities  []Affinity        `json:"affinities,omitempty"`  // that make nodes preferred
	Publish     *Publish          `json:"publish,omitempty"`
	Reduce      *Reduce           `json:"reduce,omitempty"`
	Multiregion *Multiregion      `json:"multiregion,omitempty"`
	Periodic    *Periodic         `json:"periodic,omitempty"`
	Trigger     *Trigger          `json:"trigger,omitempty"`
	Parameters  []JobParameter    `json:"parameters,omitempty"` // values that each start can set
	// Templated means that strings outside the tasks may contain ${param.…} and ${schedule.…}, which the next start fills in.
	Templated   bool       `json:"templated,omitempty"`
	ScheduledAt *time.Time `json:"scheduled_at,omitempty"` // in the job of a run: the time that ${schedule.…} stood for
	// finished runs of this job that retention leaves; 0: the servers' retention alone decides
	Keep   int      `json:"keep,omitempty"`
	Notify []Notify `json:"notify,omitempty"` // receivers of the events of its runs
	// OnRequest makes it a standing job without a schedule or trigger: only requests start its runs.
	OnRequest bool `json:"on_request,omitempty"`
	// Conda is the file of a conda environment. The command line replaces it by the setup of the task; servers reject a job that has it.
	Conda string `json:"conda,omitempty"`
	// Python asks for the packages of the project. The command line replaces it, like Conda.
	Python bool `json:"python,omitempty"`
	// Trial means that it runs on a part of its data. Its outputs are reused, but its result never stands for that of the job.
	Trial bool `json:"trial,omitempty"`
	// Administrator means that a management token has submitted it. Servers with ACLs set it.
	Administrator bool `json:"administrator,omitempty"`
}

// Splits reports whether the partitions come from a listing of the inputs. This is the case with a split, and with
// reuse, which compares the data that partitions read. A listing also finds the version of an input that all nodes must agree on.
func (j *Job) Splits() bool {
	hasVersion := func(in Input) bool { return in.Latest || in.Result != "" || in.Broadcast && j.Multiregion != nil }
	return j.Split != nil || (j.Reuse || slices.ContainsFunc(j.Inputs, hasVersion)) && j.Type != JobOps
}

// Values of the job's enumerations.
const (
	JobBatch = "batch"
	JobOps   = "ops"

	IsolationPartition = "partition"
	IsolationRun       = "run"

	NetworkNone   = "none"
	NetworkHost   = "host"
	NetworkBridge = "bridge"

	MergeUnion  = "union"
	MergeConcat = "concat"
	MergeNone   = "none"

	ConflictError  = "error"
	ConflictRename = "rename"
	ConflictLast   = "last"

	BackoffExponential = "exponential"
	BackoffConstant    = "constant"
)

// MaxPartitions is the maximum number of partitions of a run.
const MaxPartitions = 10_000_000

// The digest of a trigger's input begins with a SHA-256. For local files, these many bytes follow: from their versions, or for a job with
// by_time. Each form has its own length, so that two are known to be comparable only in their beginning.
const (
	VersionsDigestBytes = 16
	ByTimeDigestBytes   = 8
)

// MaxLargest is the maximum number of partitions that a run marks as much larger than the others. They are placed
// first.
const MaxLargest = 1024

// Input is a named source of files, with the path at which tasks see them.
type Input struct {
	Name   string `json:"name"`             // unique in the job
	Source string `json:"source"`           // a URL
	Mount  string `json:"mount"`            // absolute, clean, no trailing slash
	Region string `json:"region,omitempty"` // the only region that reads it; "" means that every region can
	// Files are the paths below Source that each row owns, with references to its columns. A partition gets only those.
	Files *[]string `json:"files,omitempty"`
	// Where and Unless select upstream rows in an input of [From]: those that have all values of Where, and not all of Unless.
	Where  *Cells `json:"where,omitempty"`
	Unless *Cells `json:"unless,omitempty"` // see Where
	// Broadcast gives every partition the whole input. The split ignores it, and each node stages it once.
	Broadcast bool `json:"broadcast,omitempty"`
	// Upload means that Source is on the submitter's machine. The command line uploads it and submits the upload's URL instead;
	// servers reject a job that still has it.
	Upload bool `json:"upload,omitempty"`
	// Latest means that jobs publish to Source, and that the files are those of the result which its latest.json names.
	Latest bool `json:"latest,omitempty"`
	// NotLatest stands for a stated latest = false: all files are read, even if there is a latest.json.
	NotLatest bool `json:"-"`
	// ByContent identifies local files by their content, so that the copies of several regions are equal only if that is. Servers set it.
	ByContent bool `json:"by_content,omitempty"`
	// AllowEmpty accepts a prefix of a bucket that has no objects. In an input of [From], it runs the task although that input is empty.
	AllowEmpty bool `json:"allow_empty,omitempty"`
	// AllowMissing accepts such a result although it lacks the outputs of failed partitions.
	AllowMissing bool `json:"allow_missing,omitempty"`
	// Result identifies that result, so that all nodes of a run read the same. Servers set it in the job that they send to nodes. In
	// the share of a job with count, it is also the version of a broadcast input that the home has found.
	Result string `json:"result,omitempty"`
}

// Parallelism limits the number of concurrent executions of a run. Either Constant or Coefficient is set.
type Parallelism struct {
	Constant    int     `json:"constant,omitempty"`    // in the whole cluster
	Coefficient float64 `json:"coefficient,omitempty"` // times the number of eligible nodes, rounded down, at least 1
	// Shared counts the executions of all stages that have the same partitions, as -j does.
	Shared bool `json:"shared,omitempty"`
}

// Output is a directory that a task writes to.
type Output struct {
	Name       string `json:"name"`             // unique in the job
	Path       string `json:"path"`             // absolute, clean; or WorkingDir
	Merge      string `json:"merge"`            // MergeUnion, MergeConcat or MergeNone
	OnConflict string `json:"on_conflict"`      // ConflictError, ConflictRename or ConflictLast
	Header     int    `json:"header,omitempty"` // with MergeConcat: lines that every file begins with, and the joined file once
	// NoHeader stands for a stated header = 0: the parts are joined as they are, even if all begin with the same line.
	NoHeader bool `json:"-"`
	// AllowEmpty lets a task of a job with samples write no file here. NeedsFiles stands for a stated false, which other jobs can have.
	AllowEmpty bool `json:"allow_empty,omitempty"`
	NeedsFiles bool `json:"-"`
	// Intermediate keeps the output out of the directory that a command writes its result to.
	Intermediate bool `json:"intermediate,omitempty"`
}

// WorkingDir is the path of an output that collects the files that a task leaves in its working directory.
const WorkingDir = "."

// Retry says how often and after what delay a failed partition is retried.
type Retry struct {
	Attempts  int      `json:"attempts"`   // total number of attempts, 1..100
	Delay     Duration `json:"delay"`      // before the second attempt; default: 1s
	Backoff   string   `json:"backoff"`    // BackoffExponential or BackoffConstant
	MaxDelay  Duration `json:"max_delay"`  // the longest delay; default: 1m
	OtherNode bool     `json:"other_node"` // prefer a node on which it has not failed
	// MaxMemory, if set, is the limit up to which the task's memory is doubled for partitions that were killed for memory.
	MaxMemory Size `json:"max_memory,omitempty"`
}

// Failure says how failed partitions affect the run.
type Failure struct {
	Tolerate  Threshold    `json:"tolerate"`             // the run fails if more partitions fail
	StopAfter *Threshold   `json:"stop_after,omitempty"` // cancel the rest if more partitions fail
	OnExit    []ExitPolicy `json:"on_exit,omitempty"`    // what certain exit codes mean
	// KeepOutput keeps the outputs of failed attempts for a day.
	KeepOutput bool `json:"keep_output,omitempty"`
}

// ExitPolicy assigns an action to exit codes.
type ExitPolicy struct {
	Codes  []int  `json:"codes"`  // 0..255
	Action string `json:"action"` // ActionRetry, ActionFailPartition, ActionFailJob or ActionIgnore
}

// Actions of an ExitPolicy.
const (
	ActionRetry         = "retry"
	ActionFailPartition = "fail_partition"
	ActionFailJob       = "fail_job"
	ActionIgnore        = "ignore" // count as succeeded
)

// Constraint is a condition that a node must meet.
type Constraint struct {
	Attribute string `json:"attribute"` // "${node.…}"
	Operator  string `json:"operator"`  // = (default), !=, <, <=, >, >=, regexp or set_contains
	Value     string `json:"value"`     // that the attribute is compared with
}

// Affinity is a preference for nodes that meet a condition.
type Affinity struct {
	Constraint
	Weight int `json:"weight"` // -100..100
}

// Publish is the destination of the merged result.
type Publish struct {
	To string `json:"to"` // an s3://, gs://, file:// or car:// URL
	// Latest also writes latest.json there, which names the result of the run that was submitted last.
	Latest bool `json:"latest,omitempty"`
	// Direct has nodes send their outputs to the bucket as each partition ends, and keep no copy.
	Direct bool `json:"direct,omitempty"`
	// Outputs, if set, names the only outputs that are published.
	Outputs *[]string `json:"outputs,omitempty"`
}

// Reduce is a task over the merged outputs.
type Reduce struct {
	Name    string   `json:"name"` // for people
	Task    Task     `json:"task"`
	Outputs []Output `json:"outputs,omitempty"` // directories that its task writes
}

// Reducing returns the job that the reduce runs as: the reduce's task and outputs, one partition, and the merged
// outputs of the job as inputs without a source. The working directory of the partitions is at /NAME.
func (j *Job) Reducing() *Job {
	out := *j
	out.Task, out.Outputs = j.Reduce.Task, j.Reduce.Outputs
	out.Count, out.Split, out.Parallelism, out.Reduce, out.Publish, out.Reuse = 1, nil, nil, nil, nil, false
	if j.Multiregion != nil { // the reduce runs in the home, even if no partition may
		out.Constraints = j.ConstraintsInAnyRegion()
	}
	out.Inputs = nil
	for _, o := range j.Outputs {
		if o.Path == WorkingDir {
			o.Path = "/" + o.Name
		}
		out.Inputs = append(out.Inputs, Input{Name: o.Name, Mount: o.Path})
	}
	return &out
}

// ConstraintsInAnyRegion returns the constraints without those on the region. They are for the steps of a job over several regions whose
// region is fixed: a region that is to run no partition may still have to list its inputs, or to reduce.
func (j *Job) ConstraintsInAnyRegion() []Constraint {
	return slices.DeleteFunc(slices.Clone(j.Constraints), func(c Constraint) bool { return c.Attribute == "${node.region}" })
}

// Results returns the outputs of a result: the job's, and those of its reduce. The outputs of a reduce come from one
// execution and are not merged.
func (j *Job) Results() []Output {
	all := append([]Output(nil), j.Outputs...)
	if j.Reduce == nil {
		return all
	}
	for _, o := range j.Reduce.Outputs {
		o.Merge, o.OnConflict = MergeUnion, ConflictError
		all = append(all, o)
	}
	return all
}

// Periodic runs a job on a schedule.
type Periodic struct {
	Cron            string `json:"cron"`                       // the schedule, as a cron expression
	TimeZone        string `json:"time_zone,omitempty"`        // of the schedule, such as "Europe/Berlin"
	ProhibitOverlap bool   `json:"prohibit_overlap,omitempty"` // the same as OverlapSkip
	Overlap         string `json:"overlap,omitempty"`          // OverlapAllow, OverlapSkip or OverlapReplace: if an earlier run is active
	CatchUp         string `json:"catch_up,omitempty"`         // CatchUpNone, CatchUpLast or CatchUpAll: which missed starts are made
}

// Trigger runs a job when its inputs change.
type Trigger struct {
	OnChange []string `json:"on_change"`        // names of inputs; the others are read but start nothing
	Poll     Duration `json:"poll"`             // interval between checks; default: 1m
	Settle   Duration `json:"settle,omitempty"` // the data must stay the same for this long, but a start waits at most ten times as long
	When     string   `json:"when,omitempty"`   // path of a marker file in each input: only writing it starts a run
}

// JobParameter is a value that each start of a job can set. The job reads it as ${param.NAME}.
type JobParameter struct {
	Name        string  `json:"name"`                  // unique in the job
	Default     *string `json:"default,omitempty"`     // nil: each start must set it. It may contain ${schedule.…}
	Description string  `json:"description,omitempty"` // for people
	Value       *string `json:"value,omitempty"`       // that a start sets; in the job of a run also the default
	SetBy       string  `json:"set_by,omitempty"`      // in the job of a run: SetByStart, SetByDefault or SetByInput
	// From names an input with the result of another job. The parameter takes the value that it has in the run of that result.
	From string `json:"from,omitempty"`
}

// Values of JobParameter.SetBy: where the value comes from.
const (
	SetByStart   = "start"
	SetByDefault = "default"
	SetByInput   = "input"
)

// Notify posts events of a job's runs to a URL.
type Notify struct {
	URLSecret string   `json:"url_secret"`           // the secret with the URL
	KeySecret string   `json:"key_secret,omitempty"` // the secret with the key that signs the body
	On        []string `json:"on"`                   // events: NotifySucceeded, NotifyFailed, NotifyRecovered, NotifyLate
}

// DefaultReuseMeta is in the meta of a job that has reuse although it does not state it. The traces of its tasks note a TCP connection,
// which makes it run again. A job that states reuse has decided that for itself.
const DefaultReuseMeta = "sheaf.default_reuse"

// DefaultAttemptsMeta is in the meta of a job that has one attempt although it does not state that.
const DefaultAttemptsMeta = "sheaf.default_attempts"

// SoftwareArgument returns "conda" or "python" if the job has one of them, or "".
func (j *Job) SoftwareArgument() string {
	switch {
	case j.Conda != "":
		return "conda"
	case j.Python:
		return "python"
	}
	return ""
}
