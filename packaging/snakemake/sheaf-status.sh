#!/bin/sh
# Prints running, success or failed for a run. Snakemake gives up when this fails, so it waits a minute for an agent.
for _ in $(seq 30); do
	"$(command -v sheaf || echo agent)" job status -brief "$1"
	case $? in
	0) exit 0 ;;
	1) sleep 2 ;;
	2) echo failed && exit 0 ;; # retention has deleted the run
	*) exit 1 ;;
	esac
done
exit 1
