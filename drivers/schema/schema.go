// Package schema has the config blocks of the built-in drivers. It knows no driver, so that the command line checks jobs
// on systems where no driver runs.
package schema

import (
	"maps"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

var containerAttributes = []sheaf.ConfigAttribute{
	{Name: "image", Kind: sheaf.ConfigString, Required: true,
		Doc: "a reference, `oci-archive:PATH` or `docker-archive:PATH`, where PATH may be a URL"},
	{Name: "entrypoint", Kind: sheaf.ConfigStrings, Doc: "instead of the image's; `[\"\"]` clears it, and the image's command"},
	{Name: "args", Kind: sheaf.ConfigStrings, Doc: "instead of the image's command"},
	{Name: sheaf.CwdArgument, Kind: sheaf.ConfigString, Doc: "the working directory in the container, instead of the image's"},
	{Name: sheaf.WritableRootArgument, Kind: sheaf.ConfigBool, Doc: "lets the task change the image's files, until it ends"},
	{Name: sheaf.ShellArgument, Kind: sheaf.ConfigBool, Doc: "marks the task that a job's `image` and `shell` stand for"},
	{Name: sheaf.RegistrySecret, Kind: sheaf.ConfigString,
		Doc: "the secret that the registry wants: `user:password`, or the JSON of a docker config"},
}

var schemas = map[string]sheaf.ConfigSchema{
	"apptainer": {Driver: "apptainer", StartsProgram: true, Attributes: slices.Concat(containerAttributes, []sheaf.ConfigAttribute{
		{Name: sheaf.WorkDirArgument, Kind: sheaf.ConfigString, Doc: "an existing directory of the node to mount and to run in"},
		{Name: "host_paths", Kind: sheaf.ConfigStrings, Doc: "further paths of the node to mount at the same place, writable"},
	})},
	"containerd": {Driver: "containerd", StartsProgram: true, Attributes: containerAttributes},
	"exec": {Driver: "exec", StartsProgram: true, Attributes: []sheaf.ConfigAttribute{
		{Name: "command", Kind: sheaf.ConfigString, Required: true,
			Doc: "the program: an absolute path, or a name that is looked up in PATH"},
		{Name: "args", Kind: sheaf.ConfigStrings, Doc: "its arguments"},
		{Name: sheaf.WorkDirArgument, Kind: sheaf.ConfigString, Doc: "an existing directory of the node to run in; default: an empty one"},
	}},
	"mock": {Driver: "mock", Attributes: []sheaf.ConfigAttribute{
		{Name: "duration", Kind: sheaf.ConfigString, Doc: "how long an execution takes, as in \"5ms\"; default none"},
		{Name: "duration_dist", Kind: sheaf.ConfigString,
			Doc: "\"fixed\" (default), or \"exp\" or \"pareto\" (shape 1.5) with duration as their mean"},
		{Name: "exit_code", Kind: sheaf.ConfigNumber, Doc: "exit code of attempts that do not fail; default 0"},
		{Name: "fail_times", Kind: sheaf.ConfigNumber, Doc: "attempts up to this number exit 1"},
		{Name: "fail_partitions", Kind: sheaf.ConfigStrings, Doc: "partitions that fail, always or fail_times times"},
		{Name: "crash", Kind: sheaf.ConfigBool, Doc: "a failing attempt crashes the driver's process"},
		{Name: "stdout", Kind: sheaf.ConfigString, Doc: "printed to standard output"},
		{Name: "stderr", Kind: sheaf.ConfigString, Doc: "printed to standard error"},
		{Name: "outputs", Kind: sheaf.ConfigMap, Doc: "files to write: path in the task's tree to content"},
	}},
	"wasm": {
		Driver: "wasm",
		Attributes: []sheaf.ConfigAttribute{
			{Name: "module", Kind: sheaf.ConfigString, Required: true, URL: true, Doc: "the WebAssembly module, built for WASI preview 1"},
			{Name: "args", Kind: sheaf.ConfigStrings, Doc: "arguments after the program's name, which is the module's file name"},
		},
	},
}

// BuiltIn returns the config schemas by driver name.
func BuiltIn() map[string]sheaf.ConfigSchema { return maps.Clone(schemas) }

// Names returns the names of the built-in drivers, sorted.
func Names() []string { return slices.Sorted(maps.Keys(schemas)) }
