package jobspec

import (
	"strings"
	"time"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// decision says how each feature that walks over a job treats one field. TestEveryFieldHasADecision checks it against the code.
type decision struct {
	level     int // that a job with the field needs
	reuse     reuseRule
	templates bool // a start fills in ${param.…} and ${schedule.…}
	poolKey   bool // a kept sandbox is reused only for the same value
	regions   regionRule
	print     bool // Write prints the field, and the parser reads it back
}

const (
	filledIn, verbatim      = true, false
	inPoolKey, notInPoolKey = true, false
	printed, notPrinted     = true, false
)

// reuseRule explains why outputs are not reused after a change of the field, or why they may be.
type reuseRule string

const (
	inTaskKey  reuseRule = "part of the task key"
	inShards   reuseRule = "determines the shards, whose fingerprints and stamps are compared"
	viaTask    reuseRule = "reaches the task's config, env or files when the run starts"
	inScope    reuseRule = "only runs with the same value are compared"
	afterRun   reuseRule = "applies after the partitions, in every run"
	placement  reuseRule = "determines where, when or how often a partition runs, not its output"
	uncompared reuseRule = "is not compared, so that a fresh clone reuses outputs"
)

// observable returns the part of the rule that the task key shows. All other rules are reasons for leaving the key unchanged.
func (r reuseRule) observable() reuseRule {
	if r == inTaskKey {
		return r
	}
	return ""
}

// regionRule says what becomes of the field in the regions that run shares of the job.
type regionRule string

const (
	copied   regionRule = "copied"    // the share has the same value
	homeOnly regionRule = "home only" // the home applies it, and a share must not
	filtered regionRule = "filtered"  // the value decides whether a share gets the block; see TestShareFilters
)

// fieldDecisions has a row for every field of sheaf.Job and driverpb.Start, at any depth.
var fieldDecisions = map[string]decision{
	"Name":          {level.First, inScope, verbatim, inPoolKey, copied, printed},
	"Type":          {level.First, inScope, verbatim, notInPoolKey, copied, printed},
	"Region":        {level.First, inScope, verbatim, notInPoolKey, copied, printed},
	"Namespace":     {level.First, inScope, verbatim, inPoolKey, copied, printed},
	"Datacenters":   {level.First, placement, verbatim, notInPoolKey, copied, printed},
	"Priority":      {level.First, placement, verbatim, notInPoolKey, copied, printed},
	"Count":         {level.First, inShards, verbatim, notInPoolKey, homeOnly, printed}, // the home assigns the number
	"Timeout":       {level.First, placement, verbatim, notInPoolKey, homeOnly, printed},
	"Reuse":         {level.First, inScope, verbatim, notInPoolKey, homeOnly, printed},
	"Isolation":     {level.First, placement, verbatim, inPoolKey, copied, printed},
	"ByTime":        {level.Versions, inShards, verbatim, notInPoolKey, copied, printed},
	"Backups":       {level.First, placement, verbatim, notInPoolKey, copied, printed},
	"Copies":        {level.First, afterRun, verbatim, notInPoolKey, copied, printed},
	"Meta":          {level.First, afterRun, filledIn, notInPoolKey, copied, printed},
	"Compat":        {level.First, inTaskKey, verbatim, notInPoolKey, copied, printed},
	"After":         {level.First, placement, verbatim, notInPoolKey, homeOnly, printed},
	"Templated":     {level.First, viaTask, verbatim, notInPoolKey, copied, notPrinted},     // derived by the parser
	"ScheduledAt":   {level.First, viaTask, verbatim, notInPoolKey, copied, notPrinted},     // set by a start
	"Administrator": {level.First, placement, verbatim, notInPoolKey, homeOnly, notPrinted}, // set by the servers
	"Conda":         {level.First, viaTask, verbatim, notInPoolKey, copied, printed},        // never reaches the log
	"Python":        {level.First, viaTask, verbatim, notInPoolKey, copied, printed},
	"Trial":         {level.First, afterRun, verbatim, notInPoolKey, copied, notPrinted}, // set by -limit
	"Keep":          {level.First, afterRun, verbatim, notInPoolKey, homeOnly, printed},

	"Inputs.Name":         {level.First, inTaskKey, verbatim, notInPoolKey, copied, printed},
	"Inputs.Source":       {level.First, inShards, filledIn, notInPoolKey, copied, printed},
	"Inputs.Mount":        {level.First, inTaskKey, verbatim, notInPoolKey, copied, printed},
	"Inputs.Broadcast":    {level.First, inTaskKey, verbatim, notInPoolKey, copied, printed},
	"Inputs.Upload":       {level.First, inShards, verbatim, notInPoolKey, copied, printed}, // never reaches the log
	"Inputs.Latest":       {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Inputs.AllowMissing": {level.First, inShards, verbatim, notInPoolKey, copied, printed},    // only with Latest
	"Inputs.Result":       {level.First, inShards, verbatim, notInPoolKey, copied, notPrinted}, // likewise
	"Inputs.NotLatest":    {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Inputs.AllowEmpty":   {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Inputs.ByContent":    {level.First, inShards, verbatim, notInPoolKey, copied, notPrinted}, // filled in at submission
	"Inputs.Files":        {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Inputs.Where":        {level.Groups, inShards, filledIn, notInPoolKey, copied, printed},
	"Inputs.Unless":       {level.Groups, inShards, filledIn, notInPoolKey, copied, printed},
	"Inputs.Region":       {level.First, placement, verbatim, notInPoolKey, filtered, printed},

	"Split.BasePath":           {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.Glob":               {level.First, inShards, filledIn, notInPoolKey, copied, printed},
	"Split.Match":              {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.BatchSize":          {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.MaxBytes":           {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.Partitions":         {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.Stable":             {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.GroupBy":            {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.GroupRest":          {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.AllowEmpty":         {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.Combine.Kind":       {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.Combine.Of":         {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.Combine.Over.Input": {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.Combine.Over.Glob":  {level.First, inShards, filledIn, notInPoolKey, copied, printed},
	"Split.Combine.Over.Match": {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.Combine.Over.Key":   {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.Combine.Over.Outer": {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.SkipDotfiles":       {level.First, inShards, verbatim, notInPoolKey, copied, notPrinted}, // filled in at submission
	"Split.SkipHidden":         {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.TakesHidden":        {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.NoHeader":           {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.Each":               {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.From.Inputs":        {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.From.Columns":       {level.First, inShards, verbatim, notInPoolKey, copied, notPrinted}, // from the jobs upstream
	"Split.From.Used":          {level.First, inShards, verbatim, notInPoolKey, copied, notPrinted},
	"Split.From.Filtered":      {level.First, inShards, verbatim, notInPoolKey, copied, notPrinted},
	"Split.From.Key":           {level.Groups, inShards, verbatim, notInPoolKey, copied, notPrinted},
	"Split.From.Pairs":         {level.Groups, inShards, verbatim, notInPoolKey, copied, notPrinted},
	"Split.From.HasItem":       {level.Groups, inShards, verbatim, notInPoolKey, copied, notPrinted},
	"Split.GroupAlso":          {level.Groups, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.Comments":           {level.Groups, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.Ties.Own":           {level.Groups, inShards, verbatim, notInPoolKey, copied, notPrinted}, // set by -limit
	"Split.Ties.Other":         {level.Groups, inShards, verbatim, notInPoolKey, copied, notPrinted},
	"Split.NamedBy":            {level.Groups, afterRun, verbatim, notInPoolKey, copied, notPrinted},
	"Split.Sheet.Path":         {level.First, inShards, verbatim, notInPoolKey, copied, notPrinted}, // printed with its input
	"Split.Sheet.Columns":      {level.First, inShards, verbatim, notInPoolKey, copied, notPrinted},
	"Split.Sheet.Source":       {level.First, inShards, verbatim, notInPoolKey, copied, notPrinted},
	"Split.Limit":              {level.First, inShards, verbatim, notInPoolKey, copied, notPrinted},
	"Split.Listed.Paths":       {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.Listed.Size":        {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.Listed.Identity":    {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.Rows.File":          {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.Rows.Columns":       {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.Rows.Values":        {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.Rows.Count":         {level.First, inShards, verbatim, notInPoolKey, copied, notPrinted}, // derived from the rows
	"Split.Rows.Digest":        {level.First, inShards, verbatim, notInPoolKey, copied, notPrinted}, // derived from the rows
	"Split.Rows.Packed":        {level.First, inShards, verbatim, notInPoolKey, copied, notPrinted}, // printed as Values
	"Split.Sweep.Name":         {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.Sweep.Values":       {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.Records":            {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.Header":             {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.Stdin":              {level.First, inTaskKey, verbatim, notInPoolKey, copied, printed},
	"Split.Separator":          {level.First, inShards, verbatim, notInPoolKey, copied, printed},
	"Split.Quotes":             {level.First, inShards, verbatim, notInPoolKey, copied, printed},

	"Parallelism.Shared":      {level.First, placement, verbatim, notInPoolKey, homeOnly, notPrinted}, // set by -j
	"Parallelism.Constant":    {level.First, placement, verbatim, notInPoolKey, homeOnly, printed},
	"Parallelism.Coefficient": {level.First, placement, verbatim, notInPoolKey, homeOnly, printed},

	"Task.Name":                     {level.First, afterRun, verbatim, inPoolKey, copied, printed},
	"Task.Driver":                   {level.First, inTaskKey, verbatim, inPoolKey, copied, printed},
	"Task.Config":                   {level.First, inTaskKey, filledIn, inPoolKey, copied, printed},
	"Task.Env":                      {level.First, inTaskKey, filledIn, inPoolKey, copied, printed},
	"Task.Secrets.Name":             {level.First, inTaskKey, verbatim, inPoolKey, copied, printed},
	"Task.Secrets.Env":              {level.First, inTaskKey, verbatim, inPoolKey, copied, printed},
	"Task.Secrets.File":             {level.First, inTaskKey, verbatim, inPoolKey, copied, printed},
	"Task.Files.Path":               {level.First, inTaskKey, verbatim, inPoolKey, copied, printed},
	"Task.Files.Data":               {level.First, inTaskKey, filledIn, inPoolKey, copied, printed},
	"Task.Files.Executable":         {level.First, inTaskKey, verbatim, inPoolKey, copied, printed},
	"Task.Files.Template":           {level.First, viaTask, verbatim, inPoolKey, copied, printed},
	"Task.Files.Source":             {level.First, inTaskKey, verbatim, inPoolKey, copied, printed}, // its value is not in the key
	"Task.Files.SHA256":             {level.First, inTaskKey, verbatim, inPoolKey, copied, printed},
	"Task.Files.Modified":           {level.First, uncompared, verbatim, inPoolKey, copied, printed},
	"Task.AwaitBackground":          {level.First, inTaskKey, verbatim, inPoolKey, copied, printed},
	"Task.KillsBackground":          {level.First, uncompared, verbatim, inPoolKey, copied, printed},
	"Task.AwaitBriefly":             {level.First, uncompared, verbatim, inPoolKey, copied, notPrinted}, // filled in at submission
	"Task.Trace":                    {level.First, uncompared, verbatim, inPoolKey, copied, printed},
	"Task.Timeout":                  {level.First, placement, verbatim, inPoolKey, copied, printed},
	"Task.KillSignal":               {level.First, placement, verbatim, inPoolKey, copied, printed},
	"Task.Checkpoint":               {level.First, placement, verbatim, inPoolKey, copied, printed},
	"Task.KillTimeout":              {level.First, placement, verbatim, inPoolKey, copied, printed},
	"Task.Network":                  {level.First, inTaskKey, verbatim, inPoolKey, copied, printed},
	"Task.Resources.CPU":            {level.First, placement, verbatim, inPoolKey, copied, printed},
	"Task.Resources.Cores":          {level.First, placement, verbatim, inPoolKey, copied, printed},
	"Task.Resources.Memory":         {level.First, placement, verbatim, inPoolKey, copied, printed},
	"Task.Resources.Disk":           {level.First, placement, verbatim, inPoolKey, copied, printed},
	"Task.Resources.Pids":           {level.First, placement, verbatim, inPoolKey, copied, printed},
	"Task.Resources.Unlimited":      {level.First, placement, verbatim, inPoolKey, copied, printed},
	"Task.NetworkStated":            {level.First, placement, verbatim, inPoolKey, copied, notPrinted}, // see unstated_test.go
	"Task.Resources.Unstated":       {level.First, placement, verbatim, inPoolKey, copied, notPrinted}, // see unstated_test.go
	"Task.Resources.Devices.Name":   {level.First, placement, verbatim, inPoolKey, copied, printed},
	"Task.Resources.Devices.Count":  {level.First, placement, verbatim, inPoolKey, copied, printed},
	"Task.Resources.Devices.Memory": {level.First, placement, verbatim, inPoolKey, copied, printed},
	"Task.Resources.Devices.Model":  {level.First, placement, verbatim, inPoolKey, copied, printed},
	"Task.Resources.Devices.Mixed":  {level.First, placement, verbatim, inPoolKey, copied, printed},

	"Task.Setup.Command": {level.First, inTaskKey, verbatim, inPoolKey, copied, printed},
	"Task.Setup.Files":   {level.First, inTaskKey, verbatim, inPoolKey, copied, printed},

	"Task.Worker.StartTimeout":  {level.First, placement, verbatim, inPoolKey, copied, printed},
	"Task.Worker.MaxPartitions": {level.First, placement, verbatim, inPoolKey, copied, printed},
	"Task.Worker.Items":         {level.First, inTaskKey, filledIn, inPoolKey, copied, printed},
	"Task.Worker.Row":           {level.First, inTaskKey, filledIn, inPoolKey, copied, printed},
	"Task.Worker.Out":           {level.First, inTaskKey, filledIn, inPoolKey, copied, printed},

	"Task.Workspace.Project": {level.First, inTaskKey, verbatim, inPoolKey, copied, printed},
	"Task.Workspace.Shared":  {level.First, inTaskKey, verbatim, inPoolKey, copied, printed},
	"Task.Workspace.Items":   {level.First, inTaskKey, verbatim, inPoolKey, copied, printed},
	"Task.Workspace.Dir":     {level.First, inTaskKey, verbatim, inPoolKey, copied, printed},
	"Task.Workspace.Files":   {level.First, inTaskKey, filledIn, inPoolKey, copied, printed},
	"Task.Workspace.Dirs":    {level.First, inTaskKey, filledIn, inPoolKey, copied, printed},
	"Task.Workspace.Stdin":   {level.First, inTaskKey, filledIn, inPoolKey, copied, printed},

	"Outputs.Name":         {level.First, inTaskKey, verbatim, notInPoolKey, copied, printed},
	"Outputs.Path":         {level.First, inTaskKey, verbatim, notInPoolKey, copied, printed},
	"Outputs.Merge":        {level.First, afterRun, verbatim, notInPoolKey, copied, printed},
	"Outputs.OnConflict":   {level.First, afterRun, verbatim, notInPoolKey, copied, printed},
	"Outputs.NoHeader":     {level.First, afterRun, verbatim, notInPoolKey, copied, printed},
	"Outputs.AllowEmpty":   {level.First, afterRun, verbatim, notInPoolKey, copied, printed},
	"Outputs.NeedsFiles":   {level.First, afterRun, verbatim, notInPoolKey, copied, printed},
	"Outputs.Intermediate": {level.First, afterRun, verbatim, notInPoolKey, copied, printed},
	"Outputs.Header":       {level.First, afterRun, verbatim, notInPoolKey, copied, printed},

	"Retry.Attempts":  {level.First, placement, verbatim, notInPoolKey, homeOnly, printed},
	"Retry.Delay":     {level.First, placement, verbatim, notInPoolKey, copied, printed},
	"Retry.Backoff":   {level.First, placement, verbatim, notInPoolKey, copied, printed},
	"Retry.MaxDelay":  {level.First, placement, verbatim, notInPoolKey, copied, printed},
	"Retry.MaxMemory": {level.First, placement, verbatim, notInPoolKey, copied, printed},
	"Retry.OtherNode": {level.First, placement, verbatim, notInPoolKey, copied, printed},

	"Failure.Tolerate.Count":    {level.First, afterRun, verbatim, notInPoolKey, homeOnly, printed},
	"Failure.Tolerate.Percent":  {level.First, afterRun, verbatim, notInPoolKey, homeOnly, printed},
	"Failure.StopAfter.Count":   {level.First, placement, verbatim, notInPoolKey, homeOnly, printed},
	"Failure.StopAfter.Percent": {level.First, placement, verbatim, notInPoolKey, homeOnly, printed},
	"Failure.OnExit.Codes":      {level.First, inTaskKey, verbatim, notInPoolKey, copied, printed},
	"Failure.OnExit.Action":     {level.First, inTaskKey, verbatim, notInPoolKey, filtered, printed},
	"Failure.KeepOutput":        {level.First, afterRun, verbatim, notInPoolKey, copied, printed},

	"Constraints.Attribute":           {level.First, placement, verbatim, notInPoolKey, copied, printed},
	"Constraints.Operator":            {level.First, placement, verbatim, notInPoolKey, copied, printed},
	"Constraints.Value":               {level.First, placement, verbatim, notInPoolKey, copied, printed},
	"Affinities.Constraint.Attribute": {level.First, placement, verbatim, notInPoolKey, copied, printed},
	"Affinities.Constraint.Operator":  {level.First, placement, verbatim, notInPoolKey, copied, printed},
	"Affinities.Constraint.Value":     {level.First, placement, verbatim, notInPoolKey, copied, printed},
	"Affinities.Weight":               {level.First, placement, verbatim, notInPoolKey, copied, printed},

	// The log needs a level for it, but any client may run the job: an older one keeps its outputs.
	"Publish.Direct":  {level.First, afterRun, verbatim, notInPoolKey, homeOnly, printed},
	"Publish.Latest":  {level.First, afterRun, verbatim, notInPoolKey, homeOnly, printed},
	"Publish.Outputs": {level.First, afterRun, verbatim, notInPoolKey, homeOnly, printed},
	"Publish.To":      {level.First, afterRun, filledIn, notInPoolKey, homeOnly, printed},
	"Reduce.Name":     {level.First, afterRun, verbatim, notInPoolKey, homeOnly, printed},

	"Multiregion.Regions.Name":  {level.First, placement, verbatim, notInPoolKey, homeOnly, printed},
	"Multiregion.Regions.Count": {level.First, placement, verbatim, notInPoolKey, homeOnly, printed},
	"Multiregion.Unreachable":   {level.First, placement, verbatim, notInPoolKey, homeOnly, printed},
	"Multiregion.Grace":         {level.First, placement, verbatim, notInPoolKey, homeOnly, printed},

	"Periodic.Cron":            {level.First, placement, verbatim, notInPoolKey, homeOnly, printed},
	"Periodic.TimeZone":        {level.First, placement, verbatim, notInPoolKey, homeOnly, printed},
	"Periodic.ProhibitOverlap": {level.First, placement, verbatim, notInPoolKey, homeOnly, printed},
	"Periodic.Overlap":         {level.First, placement, verbatim, notInPoolKey, homeOnly, printed},
	"Periodic.CatchUp":         {level.First, placement, verbatim, notInPoolKey, homeOnly, printed},
	"OnRequest":                {level.First, placement, verbatim, notInPoolKey, homeOnly, printed},
	"Trigger.OnChange":         {level.First, placement, verbatim, notInPoolKey, homeOnly, printed},
	"Trigger.Poll":             {level.First, placement, verbatim, notInPoolKey, homeOnly, printed},
	"Trigger.Settle":           {level.First, placement, verbatim, notInPoolKey, homeOnly, printed},
	"Trigger.When":             {level.First, placement, verbatim, notInPoolKey, homeOnly, printed},

	"Parameters.Name":        {level.First, viaTask, verbatim, notInPoolKey, copied, printed},
	"Parameters.Default":     {level.First, viaTask, verbatim, notInPoolKey, copied, printed}, // filled into Value
	"Parameters.From":        {level.First, viaTask, verbatim, notInPoolKey, copied, printed},
	"Parameters.Description": {level.First, afterRun, verbatim, notInPoolKey, copied, printed},
	"Parameters.Value":       {level.First, viaTask, verbatim, notInPoolKey, copied, notPrinted},  // printed as the default
	"Parameters.SetBy":       {level.First, afterRun, verbatim, notInPoolKey, copied, notPrinted}, // set by a start

	"Notify.URLSecret": {level.First, afterRun, verbatim, notInPoolKey, homeOnly, printed},
	"Notify.KeySecret": {level.First, afterRun, verbatim, notInPoolKey, homeOnly, printed},
	"Notify.On":        {level.First, afterRun, verbatim, notInPoolKey, homeOnly, printed},

	// What a driver gets for an execution. Only the pool key applies.
	"Start.Execution":           {poolKey: notInPoolKey},
	"Start.Handle":              {poolKey: inPoolKey},
	"Start.ConfigJson":          {poolKey: notInPoolKey}, // applied per execution; the image is part of Handle
	"Start.Env":                 {poolKey: notInPoolKey}, // applied per execution
	"Start.ExactEnv":            {poolKey: notInPoolKey},
	"Start.Mounts.Source":       {poolKey: notInPoolKey}, // mounted per execution
	"Start.Mounts.Target":       {poolKey: notInPoolKey}, // containerd adds the mount points to its key
	"Start.Mounts.ReadOnly":     {poolKey: notInPoolKey},
	"Start.Mounts.NoSymlinks":   {poolKey: notInPoolKey},
	"Start.Mounts.Owned":        {poolKey: notInPoolKey},
	"Start.Mounts.IsDirectory":  {poolKey: notInPoolKey},
	"Start.Mounts.Secret":       {poolKey: notInPoolKey},
	"Start.Mounts.Exclusive":    {poolKey: notInPoolKey},
	"Start.Mounts.Files.Source": {poolKey: notInPoolKey},
	"Start.Mounts.Files.Name":   {poolKey: notInPoolKey},
	"Start.Stdin.Path":          {poolKey: notInPoolKey},
	"Start.Stdin.Header":        {poolKey: notInPoolKey},
	"Start.Stdin.Offset":        {poolKey: notInPoolKey},
	"Start.Stdin.Length":        {poolKey: notInPoolKey},
	"Start.Worker.Stdout":       {poolKey: notInPoolKey}, // a worker's sandbox is not kept
	"Start.Worker.Stderr":       {poolKey: notInPoolKey},
	"Start.WorkDir":             {poolKey: notInPoolKey},
	"Start.OomOffset":           {poolKey: notInPoolKey}, // follows from Share and MemoryBytes
	"Start.SampleMemory":        {poolKey: notInPoolKey},
	"Start.User":                {poolKey: notInPoolKey}, // only exec gets it, which keeps no sandbox
	"Start.AwaitBackground":     {poolKey: notInPoolKey}, // applied per execution
	"Start.BackgroundTimeoutMs": {poolKey: notInPoolKey},
	"Start.Administrator":       {poolKey: notInPoolKey}, // only exec gets it
	"Start.Tracing.Roots":       {poolKey: notInPoolKey}, // only exec gets it
	"Start.Tracing.Own":         {poolKey: notInPoolKey},
	"Start.Tracing.Copy":        {poolKey: notInPoolKey},
	"Start.Tracing.Reuse":       {poolKey: notInPoolKey},
	"Start.Tracing.Path":        {poolKey: notInPoolKey},
	"Start.Tracing.System":      {poolKey: notInPoolKey},
	"Start.Tracing.ByTime":      {poolKey: notInPoolKey},
	"Start.Tracing.Connections": {poolKey: notInPoolKey},
	"Start.CpuMhz":              {poolKey: inPoolKey},
	"Start.MemoryBytes":         {poolKey: inPoolKey},
	"Start.DiskBytes":           {poolKey: notInPoolKey},
	"Start.Pids":                {poolKey: inPoolKey},
	"Start.Network":             {poolKey: inPoolKey},
	"Start.Share":               {poolKey: inPoolKey},
	"Start.Devices.Names":       {poolKey: notInPoolKey}, // the client clears Share, so the sandbox is not kept
	"Start.Devices.EditsJson":   {poolKey: notInPoolKey},
	"Start.Devices.Env":         {poolKey: notInPoolKey},
}

var sampleUpload = sheaf.UploadURL("default", strings.Repeat("0", 64))

// fieldSamples has values for the fields where an arbitrary string or number has no meaning.
var fieldSamples = map[string]any{
	"Task.Files.Source":   sampleUpload,
	"Task.Files.Modified": time.Unix(7, 0).UTC(),
	"Task.Trace":          new(false),
	"ScheduledAt":         new(time.Unix(7, 0)),
	"Split.Combine.Kind":  "union",
	"Split.Combine.Of":    []sheaf.Combine{{Kind: "over", Over: &sheaf.Over{Input: "other"}}},
	"Split.Rows.Packed":   [][]byte{[]byte(`["sample"]`)},
}

// fieldSetups has the other settings that a field, or all fields of a block, need to take effect.
var fieldSetups = map[string]func(*sheaf.Job){
	"Task.Worker":       func(j *sheaf.Job) { j.Task.Worker = &sheaf.Worker{} },
	"Inputs.Region":     func(j *sheaf.Job) { j.Multiregion = &sheaf.Multiregion{} },
	"Task.Files.SHA256": func(j *sheaf.Job) { j.Task.Files = []sheaf.JobFile{{Source: sampleUpload}} },
	"Reduce.Task.Files.SHA256": func(j *sheaf.Job) {
		j.Reduce = &sheaf.Reduce{Task: sheaf.Task{Files: []sheaf.JobFile{{Source: sampleUpload}}}}
	},
	"Task.Files.Data": func(j *sheaf.Job) { j.Task.Files = []sheaf.JobFile{{Template: true}} },
	"Reduce.Task.Files.Data": func(j *sheaf.Job) {
		j.Reduce = &sheaf.Reduce{Task: sheaf.Task{Files: []sheaf.JobFile{{Template: true}}}}
	},
	"Failure.OnExit": func(j *sheaf.Job) { // only this action affects outputs and reaches other regions
		j.Failure.OnExit = []sheaf.ExitPolicy{{Codes: []int{1}, Action: sheaf.ActionIgnore}}
	},
	"Split.Combine": func(j *sheaf.Job) {
		j.Split = &sheaf.Split{Combine: &sheaf.Combine{Kind: "cross", Of: []sheaf.Combine{{Kind: "over", Over: &sheaf.Over{Input: "in"}}}}}
	},
	"Split.Rows": func(j *sheaf.Job) {
		j.Split = &sheaf.Split{Rows: &sheaf.Rows{Columns: []string{"column"}, Values: [][]string{{"value"}}}}
	},
}
