// Package jobtest has the agents, jobspecs, programs and checks that several suites of jobs use. It builds on package harness.
package jobtest
