# The profile for Snakemake 8 and later, which need the package snakemake-executor-plugin-cluster-generic. See docs/remote-reference.md#workflow-engines.
executor: cluster-generic
cluster-generic-submit-cmd: sheaf-submit.py
cluster-generic-status-cmd: sheaf-status.sh
cluster-generic-cancel-cmd: sheaf-cancel.sh
cluster-generic-cancel-nargs: 100 # Snakemake kills the command after 2 seconds
jobs: 500
max-jobs-per-second: 100
max-status-checks-per-second: 50
latency-wait: 30 # for files that another machine wrote
