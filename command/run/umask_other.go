//go:build !unix

package run

const callerUmask = usualUmask
