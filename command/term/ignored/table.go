// Package ignored has the table of the conditions under which a flag or a setting has no effect. Commands say which of them hold.
package ignored

// EmptyHasEffect is the annotation of flags to which EmptyValue does not apply.
const EmptyHasEffect = "empty-has-effect"

// Of any command.
var (
	EmptyValue  = rule("with an empty value")
	ZeroValue   = rule("with the value 0")
	InCommand   = rule("with `%s`")
	NoJSON      = rule("here: the command has no JSON form", "json", "t")
	NoCluster   = rule("here: the command contacts no cluster")
	PlainHTTP   = rule("with an http:// address")
	NoVia       = rule("without -via", "agent-binary")
	NoOutputDir = rule("without -o", "flat")
	NoJobspec   = rule("without a jobspec")
	NoRegions   = rule("without -on cluster")
)

// Of `agent job run` and `agent job plan`.
var (
	Print = rule("with -print", "o", "flat", "timeout", "id", "detach", "hold", "rerun", "unordered", "now", "local",
		"secret", "json", "t", "q")
	Detach            = rule("with -detach", "o", "flat", "timeout", "unordered", "stale")
	Hold              = rule("with -hold", "detach", "o", "flat", "timeout", "unordered", "stale")
	Structured        = rule("with -json, -t or -q", "unordered")
	OnTarget          = rule("with %s")
	NoState           = rule("this time, so all partitions run: %s")
	Discarded         = rule("with %s and without -o", "collect")
	NotStanding       = rule("without a schedule or trigger: the run starts now anyway", "now")
	NoRun             = rule("without -now: no run starts", "unordered", "stale")
	Standing          = rule("for a standing job without -now", "detach", "o", "flat", "id", "timeout", "hold", "rerun", "unordered")
	NoReuse           = rule("without -resume, or reuse = true in the jobspec: all partitions run anyway", "rerun")
	StatedReuse       = rule(": it applies to batch jobs in one region that do not state reuse", "resume")
	NoLocalFiles      = rule("on this job: it names no files of this machine", "upload")
	OwnNamespace      = rule("on this job: its jobspec sets namespace = %q", "namespace")
	SelectedNamespace = rule(": the job goes to the selected namespace %q\nremove it from the jobspec, or add -namespace default")
	Pipeline          = rule("on a file with several jobs", "partitions", "diff")
	NoPartitions      = rule("with a value below 1", "partitions")
	Unlisted          = rule("on this job: the plan lists no partitions", "partitions")
	Diff              = rule("with -diff", "partitions")
)

// Of `agent run`.
var (
	Here        = rule("without -on: tasks run in your directory", "project", "shared-fs")
	InPlace     = rule("with -on %s: tasks run in your directory", "project")
	SharedFS    = rule("with -shared-fs", "project")
	OtherTarget = rule("without -on %s")
	InSlurmJob  = rule("inside a Slurm job, whose nodes run the tasks\nto submit new jobs, unset SLURM_JOB_ID",
		"nodes", "walltime", "sbatch")
	DetachedRun     = rule("with -detach", "project", "unordered", "tag", "with", "ignore")
	DryRun          = rule("with -dry-run", "detach")
	TaskOutput      = rule("with `agent run`, which prints the output of its tasks", "json", "t")
	NoItems         = rule("without items: the command runs once", "j", "tolerate", "stop-after", "unordered", "tag")
	NoLines         = rule("unless the items come from stdin or -rows", "0")
	NoResume        = rule("without -resume or a jobspec", "rerun")
	Jobspec         = rule("with a jobspec, which always reuses finished partitions", "resume")
	NoSecondAttempt = rule(": this run cannot be resumed\nname items before --, or add -retries")
	NoOutputs       = rule(": no job has an output")
	Intermediate    = rule(": the outputs of the jobs that run are all intermediate\nto get one, remove its intermediate = true")
	UnsetVariable   = rule(": the variable is not set")
	TaskVariable    = rule("on task %q of job %q, which sets it\nuse a variable of the jobspec, and -var")
)

// Of other commands.
var (
	Brief         = rule("with -brief", "json", "t", "q")
	Reduce        = rule("with -reduce", "partition")
	NoProvenance  = rule("without -provenance", "n")
	Grant         = rule("with -grant", "trim")
	Force         = rule("with -force, which stops running partitions immediately", "deadline")
	NoSSHLauncher = rule("without the launcher \"ssh\"")
)
