package request

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/pflag"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/data/bucket"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf/schemes"
	"github.com/sheaf-run/agent/sheaf/workdir"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// Output says where results go and how they are printed.
type Output struct {
	// Dir is the directory of -o. If that is a bucket, it is a hidden one in which a command's files wait for their upload.
	Dir    string
	Bucket *bucket.Prefix // nil unless -o is one

	Unordered bool
	Tag       bool
	DryRun    bool
	Page      bool
}

func (f *Output) bind(flags *pflag.FlagSet) {
	flags.StringVar(&f.Dir, "o", "", "`DIR` or s3://BUCKET/PREFIX that {out} is in; for rows and sweeps it also gets results.csv")
	flags.BoolVar(&f.Unordered, "unordered", false, "print the output of each task when it ends, not in the order of the items")
	flags.BoolVar(&f.Tag, "tag", false, "begin each line of output with its item and a tab")
	flags.BoolVar(&f.DryRun, "dry-run", false, "print the commands that would run, and run nothing")
	flags.BoolVar(&f.Page, "ui", false, "print the address of the run's web page; in a terminal, serve it after the run until Ctrl-C")
}

// Name returns -o as the user knows it.
func (f *Output) Name() string {
	if f.Bucket != nil {
		return f.Bucket.URL("")
	}
	return f.Dir
}

// check parses a URL in -o.
func (f *Output) check(isJobspec bool) (err error) {
	url := f.Dir
	if !userfile.IsURL(url) {
		return nil
	}
	if !schemes.IsBucket(url) {
		return exit.Usagef("-o %q: the only URLs that can be written are those of buckets\nwrite s3://BUCKET/PREFIX, or name a directory",
			url)
	}
	if f.Bucket, err = bucket.OpenAsUser(url); err != nil {
		return exit.Usagef("-o: %s", phrase.WithHint(err))
	}
	f.Dir = ""
	if !isJobspec {
		f.Dir = hiddenDir(f.Name())
	}
	return nil
}

// hiddenDir returns the directory that stands for a bucket. It is in the working directory if possible, which nodes may share.
func hiddenDir(url string) string {
	sum := sha256.Sum256([]byte(url))
	name := fmt.Sprintf("%sbucket-%x", workdir.ReservedPrefix, sum[:8])
	if cache, err := os.UserCacheDir(); err == nil && !userfile.IsWritable(".") {
		return filepath.Join(cache, "sheaf", name)
	}
	return name
}
