package journal

import "github.com/zeebo/xxh3"

const (
	// batchSizeKey is the entry with the hash of Plan.BatchSize.
	batchSizeKey = "\x00batch size"
	// resizedFormat is the note about batches that run again for that reason.
	resizedFormat = "repeating %s with stdout or {out}, because -n or -max-bytes has changed"
)

// scanBatchSize records the size of batches, and reports whether the earlier run had another.
func (j *Journal) scanBatchSize() bool {
	if !j.plan.Batches || j.plan.PieceBytes > 0 {
		return false
	}
	f := &codeFile{Path: batchSizeKey, Role: roleColumns, Generated: true, Stamp: stamp{Content: xxh3.HashString(j.plan.BatchSize)}}
	j.code = append(j.code, f)
	old := j.earlier.code[batchSizeKey]
	return old != nil && old.Stamp != f.Stamp
}
