// Package parallel tests docs/other-tools.md: it runs both commands of each row in the page's tables, GNU parallel and
// xargs for real, and compares what they print, the files that they write, and whether they succeed. The scripts sbatch
// and hq in testdata/bin do what the manuals of Slurm and HyperQueue say about arrays.
//
// It also compares `agent run` with GNU parallel on random files, commands and flags.
package parallel
