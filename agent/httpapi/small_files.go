package httpapi

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net/http"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/state"
)

// smallFileReads is how many files of one request are read from nodes concurrently.
const smallFileReads = 16

// SmallFilesRead names files of the outputs of a run's partitions.
type SmallFilesRead struct {
	RunRead
	Files []string `query:"file,explode" required:"true" maxItems:"256" doc:"PARTITION/ATTEMPT/OUTPUT/PATH of a file of up to 64 KiB"`
}

// smallFiles sends files in the order of the request, each after its length in four bytes, big-endian. The response ends before the first
// that is too large or cannot be read: a request for that alone gets the reason.
func (a *API) smallFiles(w http.ResponseWriter, r *http.Request, in *SmallFilesRead) error {
	snap, run, _, err := a.lookup(r.Context(), in.ReadParams, in.RunParams)
	if err != nil {
		return err
	}
	files := make([]api.OutputFile, len(in.Files))
	for i, text := range in.Files {
		if files[i], err = api.ParseOutputFile(text); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	frames := make(chan chan []byte, smallFileReads-1) // nil for an error
	go func() {
		defer close(frames)
		for i := 0; i < len(files) && ctx.Err() == nil; i++ {
			frame := make(chan []byte, 1)
			select {
			case frames <- frame:
				go func() { frame <- a.readFrame(ctx, snap, run, files[i]) }()
			case <-ctx.Done():
			}
		}
	}()
	w.Header().Set("Content-Type", "application/octet-stream")
	out := bufio.NewWriterSize(w, api.MaxSmallFile)
	for frame := range frames {
		data := <-frame
		if _, err := out.Write(data); err != nil || data == nil {
			break
		}
	}
	_ = out.Flush() // the caller notices what is missing
	return nil
}

// readFrame returns a small file after its length, or nil.
func (a *API) readFrame(ctx context.Context, snap *state.Snapshot, run *state.Run, f api.OutputFile) []byte {
	if f.Partition >= run.Counts().Total && !run.IsReduce(f.Partition) {
		return nil
	}
	p := snap.Partition(run, f.Partition)
	if a.checkStored(snap, run, p) != nil {
		return nil
	}
	producerRun, producerIndex := producer(run, p)
	stream, _, err := a.openFile(ctx, p, &wire.ReadFileRequest{Run: string(producerRun), Partition: uint32(producerIndex),
		Attempt: f.Attempt, Output: f.Output, Path: []byte(f.Path)})
	frame := make([]byte, api.FrameHead)
	for err == nil {
		var piece *wire.FilePiece
		if piece, err = stream.Recv(); piece.GetSize() > api.MaxSmallFile || len(frame) > api.FrameHead+api.MaxSmallFile {
			return nil
		}
		frame = append(frame, piece.GetData()...)
	}
	if !errors.Is(err, io.EOF) {
		return nil
	}
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-api.FrameHead))
	return frame
}
