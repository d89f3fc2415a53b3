// Package run tests `agent run` as people use it: without root, on files with awkward names.
//
// Each behavior is a script for [github.com/rogpeppe/go-internal/testscript], with its files inline:
//
//	testdata/script/TOPIC  need only bash and the base system
//	testdata/tools         need installed programs, such as strace or python3
//	testdata/mounts        need a file system that root mounts at $DISK
//	testdata/network       need a simulated network file system at $DISK
//	testdata/saved_forms   run on the files that TestSavedForms generates
//
// To run one script: go test ./e2e/run -run TestScripts/items/batches
//
// A script starts in $WORK, with an empty $HOME and $TMPDIR outside it and LC_ALL=C. $FIXTURES is a directory with the files of
// testdata/fixtures and a Parquet file. A script fails if it hangs, leaves a process running, or lets a file name run as code.
//
// Scripts have these commands besides those of testscript:
//
//	await PROGRAM [ARG...]       run a program until it succeeds
//	awkward-files                create five files below in/, with awkward names and the contents 1 to 5
//	exited CODE                  after killgroup and wait: check the exit code of the background command
//	exits CODE PROGRAM [ARG...]  like exec, but require this exit code
//	expand FILE                  replace $WORK in a file with its value
//	killgroup -INT|-KILL         signal the process group of the background command, as a terminal does; start it with setsid
//	lines FILE [LINE...]         check that a file, stdout or stderr has exactly these lines
//	write FILE [LINE...]         write these lines to a file
//
// Assert results, exit codes and which tasks ran. Assert a message by the name that it must contain, not by its wording. To show that
// there is no warning, write `! stderr .`: a check that some text is absent keeps passing once that text is reworded.
package run
