// Package run tests `agent run` as people use it: from a shell, without root, on files with awkward names.
package run
