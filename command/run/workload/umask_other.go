//go:build !unix

package workload

// CallerUmask is the usual one on a system that has none.
const CallerUmask = UsualUmask
