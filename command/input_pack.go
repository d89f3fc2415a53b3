package command

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/car"
	"github.com/sheaf-run/agent/sheaf"
)

func (e *env) inputPack() *cobra.Command {
	var out string
	c := &cobra.Command{
		Use: "pack DIR", Short: "Pack a directory into a CAR file",
		Long: "Packs the files below a directory into a CAR file, which jobs can read as car:///PATH, and prints its CID.\n" +
			"The CID is the same as that of ipfs add --cid-version=1 --chunker=size-1048576. This needs no agent.\n\n" + exitHelp,
		Args: args(1, "one directory"),
		RunE: func(c *cobra.Command, given []string) error {
			if out == "" {
				return sheaf.Invalid.New("no output file is set").WithField("-o").WithHint("add -o FILE.car")
			}
			cid, err := pack(c.Context(), given[0], out)
			if err != nil {
				return err
			}
			if ok, err := e.shaped(map[string]string{"cid": cid, "file": out}, cid); ok {
				return err
			}
			_, err = fmt.Fprintln(e.out, cid)
			return err
		},
	}
	c.Flags().StringVar(&out, "o", "", "the `FILE` to write")
	return c
}

// isCAR reports whether a file begins with the header of a CAR file.
func isCAR(head []byte) bool { return bytes.Contains(head[:min(len(head), 16)], []byte("eroots")) }

// pack writes the files below dir to the CAR file out. If that is below dir itself, it is left out.
func pack(ctx context.Context, dir, out string) (cid string, err error) {
	files, err := source.OpenLocal(dir)
	if err != nil {
		return "", err
	}
	defer func() { _ = files.Close() }() // only read
	err = replaceFile(out, 0o644, "CAR file", isCAR, func(f *os.File) error {
		rest := sourceWithout{Source: files}
		for _, name := range []string{out, f.Name()} {
			if rel, ok := pathBelow(dir, name); ok {
				rest.names = append(rest.names, rel)
			}
		}
		root, err := car.WriteFiles(ctx, rest, f)
		cid = root.String()
		return err
	})
	return cid, err
}

// pathBelow returns the slash-separated path of a file in a directory, if it is in there.
func pathBelow(dir, file string) (string, bool) {
	dir, _ = filepath.Abs(dir) // without a working directory, only absolute paths can be compared
	file, _ = filepath.Abs(file)
	at, ok := source.TreePath(sheaf.Input{Source: dir, Mount: "/"}, file)
	return strings.TrimPrefix(at, "/"), ok
}

// sourceWithout is a source that does not list some files.
type sourceWithout struct {
	source.Source
	names []string
}

// List implements source.Source.
func (s sourceWithout) List(ctx context.Context, scope source.Scope, yield func([]sheaf.Entry) error) error {
	return s.Source.List(ctx, scope, func(entries []sheaf.Entry) error {
		return yield(slices.DeleteFunc(slices.Clone(entries), func(e sheaf.Entry) bool { return slices.Contains(s.names, e.Path) }))
	})
}
