package result

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/losstest"
)

func TestLosesNoFile(t *testing.T) {
	t.Run("usual layout", func(t *testing.T) {
		losstest.Run(t, func(t *testing.T, dir string) losstest.Writer { return lossWriter(t, dir, "outputs/o", nil) })
	})
	t.Run("bare outputs", func(t *testing.T) {
		losstest.Run(t, func(t *testing.T, dir string) losstest.Writer { return lossWriter(t, dir, "o", []string{"o"}) })
	})
}

// lossWriter writes each delivery as the result of another run.
func lossWriter(t *testing.T, dir, outputDir string, bareOutputs []string) losstest.Writer {
	runs := 0
	source := func(files losstest.Files) Source {
		run := &fakeRun{}
		for name, content := range files {
			run.file(name, content)
		}
		runs++
		src := run.source()
		src.Run, src.BareOutputs, src.Partitions = sheaf.RunID(fmt.Sprint("run-", runs)), bareOutputs, nil
		return src
	}
	// writeBroken writes a result whose files are read from content, and expects an error.
	writeBroken := func(ctx context.Context, files losstest.Files, content func(whole string) io.Reader) {
		src := source(files)
		src.Fetch = func(_ context.Context, f sheaf.File, _ sheaf.Part, offset int64) (io.ReadCloser, error) {
			return io.NopCloser(content(files[f.Path][offset:])), nil
		}
		if _, err := Write(ctx, dir, src); err == nil {
			t.Error("got a written result, want an error")
		}
	}
	return losstest.Writer{
		Dir: filepath.Join(dir, outputDir),
		Deliver: func(files losstest.Files) error {
			_, err := Write(t.Context(), dir, source(files))
			return err
		},
		Fail: func(files losstest.Files) { // the digests do not match
			writeBroken(t.Context(), files, func(whole string) io.Reader { return strings.NewReader(strings.ToUpper(whole)) })
		},
		Interrupt: func(files losstest.Files) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			writeBroken(ctx, files, func(whole string) io.Reader {
				return io.MultiReader(strings.NewReader(whole[:len(whole)/2]), cancelOnRead(cancel), iotest.ErrReader(context.Canceled))
			})
		},
	}
}

// cancelOnRead is an empty reader that cancels a context.
type cancelOnRead context.CancelFunc

func (cancel cancelOnRead) Read([]byte) (int, error) {
	cancel()
	return 0, io.EOF
}
