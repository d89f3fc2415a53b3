package journal

import (
	"fmt"

	"github.com/zeebo/xxh3"
)

// StartsOver reports whether nothing that tasks of the earlier run have left may be used: that was not requested, or the code has changed.
func (j *Journal) StartsOver() bool { return j.startsOver }

// TaskKey identifies the task of some units by its command line and the present state of its items' files. Unlike the other methods it
// may be called concurrently.
func (j *Journal) TaskKey(units []int32) string {
	sum := xxh3.New()
	for _, unit := range units {
		_, _ = fmt.Fprintf(sum, "%q", j.plan.Key(int(unit)))
		for i, end := j.plan.Range(int(unit)); i < end; i++ {
			_, _ = fmt.Fprintf(sum, "%q %d", j.plan.Name(i), j.repeats[int32(i)])
			if j.plan.PieceBytes == 0 { // the name of a piece identifies its content
				files := statFiles(j.plan.Paths(i), j.plan.Files)
				_, _ = fmt.Fprint(sum, files.stamp.Visible, files.changed)
			}
		}
	}
	return fmt.Sprintf("%x", sum.Sum128().Bytes())
}
