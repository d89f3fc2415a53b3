package command

import (
	"bytes"
	"context"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/car"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

func inputPack(ui *output.UI) *cobra.Command {
	var out string
	c := newCommand("pack DIR", "Pack a directory into a CAR file",
		"Packs the files below a directory into a CAR file, which jobs can read as car:///PATH, and prints its CID.\n"+
			"The CID is the same as that of ipfs add --cid-version=1 --chunker=size-1048576. This needs no agent.",
		func(c *cobra.Command, args []string) error {
			if out == "" {
				return sheaf.Invalid.New("no output file is set").WithField("-o").WithHint("add -o FILE.car")
			}
			cid, err := pack(c.Context(), args[0], out)
			if err != nil {
				return err
			}
			return ui.Resultf(map[string]string{"cid": cid, "file": out}, cid, "%s", cid)
		})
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
	err = userfile.Replace(out, 0o644, "CAR file", isCAR, func(f *os.File) error {
		filtered := filteredSource{Source: files}
		for _, name := range []string{out, f.Name()} {
			if rel, ok := userfile.RelativePath(dir, name); ok {
				filtered.excluded = append(filtered.excluded, rel)
			}
		}
		root, err := car.WriteFiles(ctx, filtered, f)
		cid = root.String()
		return err
	})
	return cid, err
}

// filteredSource is a source that omits some files from its listing.
type filteredSource struct {
	source.Source
	excluded []string
}

// List implements source.Source.
func (s filteredSource) List(ctx context.Context, scope source.Scope, yield func([]sheaf.Entry) error) error {
	return s.Source.List(ctx, scope, func(entries []sheaf.Entry) error {
		return yield(slices.DeleteFunc(slices.Clone(entries), func(e sheaf.Entry) bool { return slices.Contains(s.excluded, e.Path) }))
	})
}
