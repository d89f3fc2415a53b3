package via

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/command/via/host"
	"github.com/sheaf-run/agent/command/via/mirror"
	"github.com/sheaf-run/agent/internal/deliver"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/userfiles/ignore"
)

const (
	// largeTransferBytes is the threshold above which a size is printed first: the transfer may be unintended.
	largeTransferBytes = 1 << 30
	// meterInterval is the time between the lines that show the progress of a transfer.
	meterInterval = 3 * time.Second
)

// syncer executes the plans of package mirror. It keeps no manifest between them, because another command may change that.
type syncer struct {
	command *command
	ui      *output.UI
	named   mirror.Selection
	above   []string // as in request
	done    string   // as in request
	byTime  bool     // likewise

	hasReadWeak bool                         // all files with weak keys have been compared
	own         *mirror.Scan                 // the last whole listing of this side
	next        func() (*mirror.Scan, error) // the one that has begun, or nil
	reported    map[string]bool              // the paths that have not come back in their place
}

func newSyncer(c *command, named mirror.Selection) *syncer {
	return &syncer{command: c, ui: c.ui, named: named, reported: map[string]bool{}}
}

// outcome returns a silent error if a file of the host has not come back in its place.
func (s *syncer) outcome() error {
	if len(s.reported) > 0 {
		return &exit.Error{Code: exit.Failure}
	}
	return nil
}

// tryLock keeps other commands of this directory from transferring files.
func tryLock() (unlock func(), err error) {
	dir, err := statedir.Open(flagName)
	if err != nil {
		return nil, err
	}
	return dir.Close, nil
}

// lock is tryLock that waits.
func (s *syncer) lock(ctx context.Context) (unlock func(), err error) {
	began, isExplained := time.Now(), false
	for ctx.Err() == nil {
		if unlock, err = tryLock(); !errors.Is(err, statedir.ErrLocked) { // each attempt waits a moment
			return unlock, err
		}
		if !isExplained && time.Since(began) > meterInterval {
			isExplained = true
			s.ui.Hintf("waiting for another command that transfers the files of this directory")
		}
	}
	return nil, &exit.Error{Code: exit.Interrupted}
}

// comparison is the state of both sides.
type comparison struct {
	mirror.State
	own  *mirror.Scan
	host *host.Snapshot
}

func newComparison(own *mirror.Scan, there *host.Snapshot) comparison {
	files := deliver.New(deliver.Host, own.Root())
	isOpen := func(p string) bool { return files.CheckClosed(p) != nil }
	state := mirror.State{Manifest: there.Manifest, Here: own.Listing, There: there.Listing, Removed: there.Removed,
		Class: own.Class, IsOpen: isOpen, IsPrivate: own.IsPrivate}
	for _, run := range there.Runs {
		if !run.IsSettled && run.Out != "" && run.Out != "/" {
			state.Outs = append(state.Outs, run.Out)
		}
	}
	for p := range there.Listing {
		if state.Displaces(p) {
			if there.Displaced == nil {
				there.Displaced = map[string]string{}
			}
			there.Displaced[p] = state.Outs[slices.IndexFunc(state.Outs, func(out string) bool { return strings.HasPrefix(p, out) })]
		}
	}
	return comparison{state, own, there}
}

// startListing begins the next listing of this side, so that it takes no time after a login.
func (s *syncer) startListing() {
	list := sync.OnceValues(func() (*mirror.Scan, error) { return mirror.ListOwn(s.command.dir, s.named, redirects(s.ui)) })
	s.next = list
	go func() { _, _ = list() }() // listOwn gets the outcome
}

func (s *syncer) listOwn() (err error) {
	if s.next == nil {
		s.startListing()
	}
	s.own, err = s.next()
	s.next = nil
	if err == nil && s.done != "" && !s.own.Rules.Returns(s.command.dir, s.done) {
		return exit.Usagef("-done %q is ignored, so it would not come back from the host\n"+
			"take it out of %s, or name another file", s.done, ignore.OwnFile)
	}
	return err
}

// compare lists both sides.
func (s *syncer) compare(request host.ListRequest) (comparison, error) {
	if err := s.listOwn(); err != nil {
		return comparison{}, err
	}
	request.Rules = s.own.Rules
	there, err := s.command.client.List(request)
	if err != nil {
		return comparison{}, err
	}
	if there.Missing != "" {
		return comparison{}, exit.Usagef("%q exists here but not on %s, and absolute paths are those of the host\n"+
			"write a path below this directory; quote ~ to mean the home on the host", there.Missing, s.command.hostName())
	}
	if there.IsNew {
		s.ui.Notef("the mirror of this directory is %s:%s", s.command.hostName(), phrase.Escape(there.Path))
	}
	s.own.HideKeys(func(p string) mirror.Stat {
		if request.OnlyChanged && there.Manifest[p] == (mirror.Record{}) && there.Listing[p].Kind == mirror.Absent {
			return s.own.Listing[p] // no plan looks at it
		}
		return there.Manifest[p].Here
	})
	state := newComparison(s.own, there)
	if isRepeated := s.hasReadWeak && !request.OnlyChanged; !s.byTime && !isRepeated {
		state.WeakHere, state.WeakThere = s.own.Weak, there.Weak
		s.hasReadWeak = s.hasReadWeak || !request.OnlyChanged
	}
	return state, s.verify(state)
}

// verify compares the contents of the files whose size and time do not prove that they are unchanged, and corrects their records.
func (s *syncer) verify(state comparison) (err error) {
	isIdle := !slices.ContainsFunc(state.host.Runs, isUnderWay)
	here, there := state.Doubtful(isIdle || slices.ContainsFunc(state.host.Runs, isUnsettled))
	own := make(chan map[string]mirror.Digest, 1)
	go func() { own <- mirror.NewTree(s.command.dir, nil).Digests(here) }()
	var theirs map[string]mirror.Digest
	if len(there) > 0 {
		if theirs, err = s.command.client.Digests(there); err != nil {
			return err
		}
	}
	notes := state.Verified(<-own, theirs, isIdle)
	if len(notes) == 0 {
		return nil
	}
	_, err = s.command.client.Apply(func(stream *mirror.Stream) error {
		for _, note := range notes {
			if err := stream.Encode(note); err != nil {
				return err
			}
		}
		return nil
	})
	if errors.Is(err, host.ErrBroken) { // after any other error, they are only compared again
		return err
	}
	return nil
}

// settle records that the files of some runs were fetched.
func (s *syncer) settle(runs []host.Run) error {
	var ids []string
	for _, run := range runs {
		ids = append(ids, run.ID)
	}
	if len(ids) == 0 {
		return nil
	}
	return s.command.client.Settle(ids)
}

// pullEnded fetches what ended runs have left. out is the -o of one, as in [host.Command].
func (s *syncer) pullEnded(out string) error {
	state, err := s.compare(host.ListRequest{OnlyChanged: true})
	if err != nil {
		return err
	}
	if err := s.pull(state, state.Pull()); err != nil {
		return err
	}
	if dir := strings.TrimSuffix(out, "/"); dir != "" && state.Class(dir, true) != mirror.Travels {
		s.ui.Notef("-o is ignored, so it stays in %s:%s", s.command.hostName(), phrase.Escape(path.Join(state.host.Path, dir)))
	}
	if err := s.checkAbove(); err != nil {
		return err
	}
	return s.settle(filter(state.host.Runs, isUnsettled))
}

// checkAbove names the paths of the command that now exist above the mirror.
func (s *syncer) checkAbove() error {
	if len(s.above) == 0 {
		return nil
	}
	absent, err := s.command.client.Absent(s.above)
	for _, p := range s.above {
		if err == nil && !slices.Contains(absent, p) {
			s.reported[p] = true
			s.ui.Warnf("not fetching %q from %s, because it is above this directory\nrun the command further up", p, s.command.hostName())
		}
	}
	return err
}

// push executes a plan of [mirror.State.Push].
func (s *syncer) push(state comparison, plan []mirror.Action) error {
	if len(plan) == 0 && len(state.host.Partials) == 0 {
		return nil
	}
	parts, bytes := map[string]mirror.Part{}, int64(0)
	for _, a := range plan {
		if a.Op == mirror.Send && a.Here.Kind == mirror.File {
			parts[a.Path] = mirror.Part{Path: a.Path, Source: a.Here, Offset: state.host.Partials.Take(a.Path, a.Here)}
			bytes += a.Here.Size - parts[a.Path].Offset
		}
	}
	var obsolete []mirror.Action
	for p := range state.host.Partials {
		obsolete = append(obsolete, mirror.Action{Op: mirror.Discard, Path: p})
	}
	if bytes > largeTransferBytes {
		s.ui.Notef("sending %s to %s, mostly %s\nto leave something out, list it in .sheafignore", phrase.Bytes(bytes),
			s.command.hostName(), describeLargest(parts))
	}
	tree := mirror.NewTree(s.command.dir, nil)
	applied, err := s.command.client.Apply(func(stream *mirror.Stream) error {
		stream.OnContent = s.meter("sent", bytes)
		for _, a := range append(obsolete, plan...) {
			err := stream.Encode(a)
			if part, isFile := parts[a.Path]; isFile && a.Op == mirror.Send && err == nil {
				err = tree.Send(stream, part)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	if applied.Removed > 0 {
		s.ui.Notef("deleted %s on %s", phrase.Count(applied.Removed, "file"), s.command.hostName())
	}
	if err == nil && len(applied.Failures) > 0 {
		return exit.Errorf(exit.Failure, "cannot update the mirror on %s: %s", s.command.hostName(), describe(applied.Failures))
	}
	return err
}

// describeLargest names the entries of the working directory that have the most bytes to send.
func describeLargest(parts map[string]mirror.Part) string {
	const maxNames = 3
	sizes := map[string]int64{}
	for p, part := range parts {
		top, _, _ := strings.Cut(p, "/")
		sizes[top] += part.Source.Size - part.Offset
	}
	largest := slices.SortedFunc(maps.Keys(sizes), func(a, b string) int {
		return cmp.Or(cmp.Compare(sizes[b], sizes[a]), cmp.Compare(a,
			b))
	})
	var names []string
	for _, top := range largest[:min(len(largest), maxNames)] {
		names = append(names, fmt.Sprintf("%q (%s)", top, phrase.Bytes(sizes[top])))
	}
	return strings.Join(names, ", ")
}

// describe names the paths of some failures, with the reason of the first.
func describe(failures []mirror.PathError) string {
	var paths phrase.Examples
	for _, f := range failures {
		paths.Add(f.Path)
	}
	separator := ": "
	if len(failures) > 1 {
		separator = "; the first: "
	}
	return paths.String() + separator + phrase.Escape(failures[0].Reason) + "\ncorrect that, or list the paths in .sheafignore"
}

// meter returns a function that shows the progress of a transfer.
func (s *syncer) meter(verb string, total int64) func(bytes int) {
	done, shown := int64(0), time.Now()
	return func(bytes int) {
		if done += int64(bytes); time.Since(shown) >= meterInterval {
			shown = time.Now()
			s.ui.Progressf("%s %s of %s", verb, phrase.Bytes(done), phrase.Bytes(total))
		}
	}
}
