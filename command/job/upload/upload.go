// Package upload sends local files to a cluster, and returns a source URL for jobs.
//
// It divides the files into packs (see data/pack) whose boundaries depend on the paths, and sends only those that the namespace
// lacks. So the same call continues an interrupted upload, and a changed file costs one pack and one index. Memory grows with
// the number of packs and the names of the largest directory, not with the files' number or size.
package upload

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/data/pack"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/wait"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// streams is the number of packs in flight: enough to hide the syncs of the node and of the log.
	streams = 6
	// maxReads is how often files that change are read before that is reported.
	maxReads = 3
	// outageTimeout is how long an upload is retried without progress. It covers an election, and the detection of a lost node.
	outageTimeout = time.Minute
	// The backoff between these retries.
	minRetryDelay, maxRetryDelay = 100 * time.Millisecond, 2 * time.Second
)

// Progress is the state of an upload.
type Progress struct {
	Files        int   // entries that were scanned
	Bytes        int64 // their size
	Sent, ToSend int64 // bytes; 0 until the transfer starts
}

// Result describes a complete upload.
type Result struct {
	URL       string `json:"url"`
	Files     int    `json:"files"` // with links and empty directories
	Bytes     int64  `json:"bytes"`
	SentPacks int    `json:"sent_packs"`
	SentBytes int64  `json:"sent_bytes"`
	// LinkedDirs has the directories outside the tree from which links have brought files.
	LinkedDirs []string `json:"linked_dirs,omitempty"`
}

// sender is one call of Send.
type sender struct {
	client          *api.Client
	origins         origins
	noTimes, byTime bool
	cache           *statCache
	groups          []*group
	// originals has the copies of replaced files. A Keeper sets it once the upload is complete.
	originals map[string]*io.SectionReader

	mu         sync.Mutex
	onProgress func(Progress)
	progress   Progress
	sentPacks  int
	linkedDirs map[string]bool
}

// Send uploads a tree to the client's namespace. onProgress may be nil; its calls do not overlap.
func Send(ctx context.Context, client *api.Client, tree Tree, onProgress func(Progress)) (Result, error) {
	s := newSender(client, tree, onProgress)
	defer s.cache.close()
	return s.send(ctx, tree)
}

func newSender(client *api.Client, tree Tree, onProgress func(Progress)) *sender {
	return &sender{client: client, noTimes: tree.NoTimes, byTime: tree.ByTime, cache: openStatCache(), onProgress: onProgress}
}

func (s *sender) send(ctx context.Context, tree Tree) (Result, error) {
	for reads := 1; ; reads++ {
		url, err := s.attempt(ctx, tree)
		changed, ok := errors.AsType[*changedError](err)
		if !ok {
			p := s.progress
			return Result{URL: url, Files: p.Files, Bytes: p.Bytes, SentPacks: s.sentPacks, SentBytes: p.Sent,
				LinkedDirs: slices.Sorted(maps.Keys(s.linkedDirs))}, err
		}
		if reads == maxReads {
			return Result{}, sheaf.Conflict.Errorf("cannot upload: %v, %d times", changed, reads).WithField("upload").
				WithHint("wait until it is complete, or move it out of the directory")
		}
	}
}

func (s *sender) attempt(ctx context.Context, tree Tree) (url string, err error) {
	s.progress.Files, s.progress.Bytes, s.progress.ToSend = 0, 0, 0
	s.linkedDirs = map[string]bool{}
	if s.origins, err = tree.origins(s.noteLinked); err != nil {
		return "", err
	}
	if s.groups, err = s.scan(ctx); err != nil {
		return "", err
	}
	return s.transfer(ctx, s.groups)
}

func (s *sender) noteLinked(target string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.linkedDirs[filepath.Dir(target)] = true
}

// NoteLinks tells the user where the files behind links have come from.
func (r Result) NoteLinks(ui *output.UI, root string) {
	var dirs phrase.Examples
	for _, dir := range r.LinkedDirs {
		dirs.Add(dir)
	}
	if len(r.LinkedDirs) > 0 {
		ui.Notef("links in %s have brought files from %s", phrase.Escape(root), dirs)
	}
}

func (s *sender) report(change func(*Progress)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.progress)
	if s.onProgress != nil {
		s.onProgress(s.progress)
	}
}

// packSource is where the bytes of a pack come from.
type packSource struct {
	group *group
	pack  int // its number in the group's index, or indexItself
}

const indexItself = -1

// listPacks returns the packs of the groups, each once, and their sources.
func listPacks(groups []*group) (req api.UploadRequest, sources []packSource) {
	seen := map[pack.Digest]bool{}
	add := func(ref pack.Ref, from packSource) {
		if !seen[ref.Digest] {
			seen[ref.Digest] = true
			req.Packs = append(req.Packs, api.Pack{SHA256: hex.EncodeToString(ref.Digest[:]), Size: ref.Size})
			sources = append(sources, from)
		}
	}
	for _, g := range groups {
		add(g.index, packSource{g, indexItself})
	}
	req.Indexes = len(req.Packs)
	for _, g := range groups {
		for i, ref := range g.packs {
			add(ref, packSource{g, i})
		}
	}
	return req, sources
}

// transfer sends the missing packs until the servers have all. Once they have responded, it retries during their outages.
func (s *sender) transfer(ctx context.Context, groups []*group) (string, error) {
	req, sources := listPacks(groups)
	if len(req.Packs) > sheaf.MaxPacks {
		return "", tooManyPacksError()
	}
	lastProgress, retries, reached := time.Now(), 0, false
	for {
		before := s.sentPacks
		reply, err := s.client.PutUpload(ctx, req)
		if err == nil && reply.URL != "" {
			return reply.URL, nil
		}
		if err == nil {
			reached = true
			err = s.sendPacks(ctx, req.Packs, sources, reply.Missing)
		}
		if s.sentPacks > before {
			lastProgress, retries = time.Now(), 0
		}
		if err == nil {
			continue
		}
		if !isRetryable(err, reached) || time.Since(lastProgress) > outageTimeout {
			return "", err
		}
		if err := wait.Sleep(ctx, wait.Backoff(minRetryDelay, maxRetryDelay, retries)); err != nil {
			return "", err
		}
		retries++
	}
}

// isRetryable reports whether a transfer may succeed later. Servers that were never reached are probably at another address.
func isRetryable(err error, reached bool) bool {
	if _, changed := errors.AsType[*changedError](err); changed {
		return false
	}
	apiErr, ok := errors.AsType[*sheaf.Error](err)
	if !ok {
		return true
	}
	return isOutage(apiErr) && (reached || !apiErr.Unsent)
}

// isOutage reports whether an error is transient. A server may lose the leadership while it receives a pack.
func isOutage(err *sheaf.Error) bool {
	if err.Class == sheaf.Invalid {
		return err.Field == "node" // it was purged after the servers chose it, and they will choose another
	}
	return err.Class == sheaf.Unavailable || err.Class == sheaf.TimedOut || err.Class == sheaf.NotLeader
}

func (s *sender) sendPacks(ctx context.Context, packs []api.Pack, sources []packSource, missing []api.MissingPack) error {
	var size int64
	for _, m := range missing {
		if m.Pack < 0 || m.Pack >= len(packs) {
			return sheaf.Internal.Errorf("the servers request pack %d of %d", m.Pack, len(packs))
		}
		size += packs[m.Pack].Size
	}
	if len(missing) == 0 {
		return sheaf.Internal.New("the servers return neither a URL nor missing packs")
	}
	s.report(func(p *Progress) { p.ToSend = p.Sent + size })
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(streams)
	for _, m := range missing {
		g.Go(func() error {
			if err := s.sendPack(ctx, packs[m.Pack], sources[m.Pack], m.Node); err != nil {
				return err
			}
			s.report(func(p *Progress) {
				p.Sent += packs[m.Pack].Size
				s.sentPacks++
			})
			return nil
		})
	}
	return g.Wait()
}

func (s *sender) sendPack(ctx context.Context, p api.Pack, from packSource, node sheaf.NodeID) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	encoded, _, err := readIndex(from.group.file)
	if err != nil {
		return err
	}
	if from.pack == indexItself {
		return s.client.PutPack(ctx, p, node, bytes.NewReader(encoded))
	}
	index, err := pack.Decode(encoded)
	if err != nil {
		return err
	}
	sections := s.sections(index, from.pack)
	r, w := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := writeSections(ctx, w, sections)
		_ = w.CloseWithError(err) // never fails
		written <- err
	}()
	err = s.client.PutPack(ctx, p, node, r)
	_ = r.Close() // never fails
	readErr := <-written
	switch {
	case err == nil:
		return nil // the node has verified the digest
	case readErr != nil && !errors.Is(readErr, io.ErrClosedPipe) && ctx.Err() == nil:
		err = readErr
	case sheaf.ClassOf(err) == sheaf.Conflict: // a change that left no trace in the file's stat
		first := sections[0].member
		err = &changedError{cmp.Or(first.origin.localPath(first.Path), first.Path)}
	}
	// The stat cache must not return this index again. A Keeper still needs it, for the other packs of the group.
	_, changed := errors.AsType[*changedError](err)
	if changed && s.originals == nil {
		_ = os.Remove(from.group.file)
	}
	return err
}

// sections returns the contents of pack n of an index, in order.
func (s *sender) sections(index *pack.Index, n int) (sections []section) {
	for _, e := range index.Entries {
		offset := int64(0)
		for _, p := range e.Parts {
			if p.Pack == n {
				sections = append(sections,
					section{member: &member{Entry: e, origin: s.origin(e.Path)}, offset: offset, size: p.Size})
			}
			offset += p.Size
		}
	}
	return sections
}

// origin returns where the content of an entry is now.
func (s *sender) origin(name string) *origin {
	o := s.origins.find(name)
	original := s.originals[o.localPath(name)]
	if original == nil {
		return o
	}
	return &origin{File: File{Path: name, Open: func() (io.ReadCloser, error) {
		return io.NopCloser(io.NewSectionReader(original, 0, original.Size())), nil
	}}}
}

func writeSections(ctx context.Context, to io.Writer, sections []section) error {
	w := bufio.NewWriterSize(to, bufferBytes)
	for _, s := range sections {
		unchanged := func(now fileStat) bool {
			return now.size == s.member.Size() && (s.member.MTime == 0 || cmp.Or(now.mtime, 1) == s.member.MTime)
		}
		write := func(b []byte) error {
			_, err := w.Write(b)
			return err
		}
		if err := s.read(ctx, nil, unchanged, write); err != nil {
			return err
		}
	}
	return w.Flush()
}
