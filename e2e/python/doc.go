// Package python runs the tests of the Python package, which are in python/tests, against the agent and each of its targets.
// It also tests what workflow engines use, and the profile for Snakemake.
package python
