#!/bin/sh
# Stops runs. Snakemake accepts only a program without arguments here.
exec "$(command -v sheaf || echo agent)" job stop "$@"
