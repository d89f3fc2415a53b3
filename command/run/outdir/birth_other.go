//go:build !linux

package outdir

func birth(string) (nanos int64, linked bool) { return 0, false }
