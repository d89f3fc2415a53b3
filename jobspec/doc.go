// Package jobspec converts a jobspec, HCL or the API's JSON, to a complete and valid [sheaf.Job].
//
// [Parse] parses a file. It reports all errors together as [Diagnostics], each with its position and a remedy. Malicious HCL can
// consume a lot of memory and time. Therefore Parse first measures the source (size, nesting, nested `for`, operators), and then
// evaluates it in a child process: this same binary, with limits on time and memory. A main function that uses Parse must begin
// with
//
//	if jobspec.IsChild(os.Args) {
//		os.Exit(jobspec.ChildMain(os.Args, os.Stdin, os.Stdout))
//	}
//
// [ParseJSON] and [Check] handle jobs from other sources. All of them use the same rules: the decoders only record
// positions, and [Check] finds the errors.
//
// The package does not read the environment, the network or files, and all functions may be called concurrently.
package jobspec
