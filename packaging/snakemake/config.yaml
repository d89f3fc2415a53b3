# A profile for Snakemake 7 that runs its jobs on a Sheaf cluster: snakemake --profile DIRECTORY. See docs/remote-reference.md#workflow-engines.
cluster: sheaf-submit.py
cluster-status: sheaf-status.sh
cluster-cancel: sheaf-cancel.sh
cluster-cancel-nargs: 100 # Snakemake kills the command after 2 seconds
jobs: 500
max-jobs-per-second: 100
max-status-checks-per-second: 50
latency-wait: 30 # for files that another machine wrote
