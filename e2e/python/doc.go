// Package python runs the tests of the Python package, which are in python/tests, against the agent and each of its targets.
package python
