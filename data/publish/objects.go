package publish

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"math"
	"path"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/data/bucket"
	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

// partsDir has the files that the nodes of a run have sent before its merge, by generation.
const partsDir = ".parts"

// PartName returns the name of a file's object until it is published. The digest keeps two executions of one attempt apart.
func PartName(o output.Object) string {
	return fmt.Sprintf("%s/%s/%d/%d.%d-%s", o.Run, partsDir, o.Generation, o.Partition, o.Attempt, o.File.SHA256)
}

// PartProbeName returns the name of the uploads with which the nodes of a run prove that they reach the bucket of its holders.
func PartProbeName(run sheaf.RunID) string { return path.Join(string(run), partsDir, "0", "probe") }

// partGeneration returns the generation of an object that PartName has named.
func partGeneration(run sheaf.RunID, name string) (generation uint32, ok bool) {
	rest, ok := strings.CutPrefix(name, path.Join(string(run), partsDir)+"/")
	dir, _, _ := strings.Cut(rest, "/")
	n, err := strconv.ParseUint(dir, 10, 32)
	return uint32(n), ok && err == nil
}

// CheckObject returns an error unless the names of a file's objects are among those of its run. Its node is not trusted.
func CheckObject(b output.Bucket, f *sheaf.File) error {
	digest, err := hex.DecodeString(f.SHA256)
	isPending, isBelowDir := f.Object.Upload != "", strings.HasPrefix(f.Path, b.Dir)
	if err != nil || len(digest) != sha256.Size || f.Link != "" || b.URL == "" || isPending != (b.Dir != "") || !isBelowDir {
		return sheaf.Invalid.Errorf("file %q is no object of this run", output.Clip(f.Path))
	}
	return cmp.Or(sheaf.CheckName("output", f.Output), output.CheckPath(f.Path))
}

// publishedFile returns a file with the path that it has in the merged result.
func publishedFile(o output.Object, isNested bool) *sheaf.File {
	f := &sheaf.File{Output: o.File.Output, Path: o.File.Path}
	if isNested {
		f.Path = fmt.Sprintf("%d/%s", o.Partition, f.Path)
	}
	return f
}

// KeepsName reports whether every merge attempt publishes a file under its own path.
func KeepsName(to *bucket.Prefix, o output.Object, isNested bool) bool {
	w, f := writer{dest: bucketDestination{to}, dir: attemptDir(o.Run, math.MaxUint32)}, publishedFile(o, isNested)
	return w.objectName(f) == path.Join(w.dir, outputsName, f.Output, f.Path)
}

// useObject calls do with the name of a file's object: that of its part, or of its published copy once the part is gone.
func useObject(ctx context.Context, from *bucket.Prefix, o output.Object, do func(name string) error) error {
	err := do(PartName(o))
	if err == nil || sheaf.ClassOf(err) != sheaf.NotFound {
		return err
	}
	dir, dirErr := publishedDir(ctx, bucketDestination{from}, o.Run)
	if dirErr != nil || dir == "" {
		return cmp.Or(dirErr, err)
	}
	f := publishedFile(o, o.File.Object.Nested)
	return do(path.Join(dir, outputsName, f.Output, f.Path))
}

// openBucket opens the bucket of a file for reading, with the access of its run's namespace.
func (c Config) openBucket(o output.Object) (*bucket.Prefix, error) {
	if err := CheckObject(o.Bucket, o.File); err != nil {
		return nil, err
	}
	return bucket.OpenAny(c.For(o.Bucket.Namespace).Buckets, o.Bucket.URL)
}

// OpenObject opens a file that is in the bucket of its run.
func (c Config) OpenObject(o output.Object) (content io.ReadSeekCloser, err error) {
	ctx := context.Background() // closing it ends its requests
	from, err := c.openBucket(o)
	if err != nil {
		return nil, err
	}
	if o.Bucket.Dir != "" {
		return from.OpenObject(ctx, strings.TrimPrefix(o.File.Path, o.Bucket.Dir), o.Execution())
	}
	err = useObject(ctx, from, o, func(name string) error {
		content, err = from.OpenObject(ctx, name, "")
		return err
	})
	return content, err
}

// CopyObject has the service copy a file to a name of a destination. If it reports false, as for an object that has
// changed, the caller must stream the file, which verifies it.
func (c Config) CopyObject(ctx context.Context, o output.Object, dest Destination, name string) bool {
	to, isBucket := dest.(bucketDestination)
	from, err := c.openBucket(o)
	etags := o.File.Object.ETags
	if !isBucket || err != nil || o.Bucket.Dir != "" || !to.SharesService(from) || len(etags) != 1 || etags[0] == "" {
		return false
	}
	return useObject(ctx, from, o, func(source string) error {
		return to.Copy(ctx, name, bucket.Original{Prefix: from, Name: source, ETag: etags[0], Size: o.File.Size})
	}) == nil
}
