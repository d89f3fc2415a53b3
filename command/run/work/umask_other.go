//go:build !unix

package work

// CallerUmask is the usual one on a system that has none.
const CallerUmask = UsualUmask
