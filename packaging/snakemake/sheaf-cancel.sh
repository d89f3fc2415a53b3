#!/bin/sh
# Stops runs. Snakemake accepts only a program without arguments here.
exec agent job stop "$@"
