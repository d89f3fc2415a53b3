// Package resume tests what `agent run` remembers between runs, with the real binary and without root.
package resume
