package engine

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/distribution/reference"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/sheaf"
)

// pullSilence is how long a pull may print nothing. Without a terminal, engines print a line only when a whole layer has arrived.
const pullSilence = 30 * time.Minute

// Image is an image that an engine has.
type Image struct {
	ID          string
	RepoDigests []string
	RepoTags    []string
	Config      v1.ImageConfig
	// Identity is the ID with which this user has first seen these layers, configuration and platform. With Docker's containerd store,
	// each build has a new ID.
	Identity string `json:"-"`

	content [sha256.Size]byte
}

// Image returns the image that a reference names: one that the user has built, or else the registry's. It pulls that if the engine does
// not have it, and falls back to the engine's copy if the registry does not respond.
func (e *Engine) Image(ctx context.Context, ref string) (*Image, error) {
	e.mu.Lock()
	img := e.images[ref]
	e.mu.Unlock()
	if img != nil {
		return img, nil
	}
	img, err := e.findImage(ctx, ref)
	if err != nil {
		return nil, err
	}
	img.Identity = img.identify(e.options.CacheDir, ref)
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.images[ref] == nil {
		e.images[ref] = img
	}
	return e.images[ref], nil
}

func (e *Engine) findImage(ctx context.Context, ref string) (*Image, error) {
	if _, _, isArchive := sheaf.CutArchive(ref); isArchive { // loading it would move the user's tags
		return nil, sheaf.Invalid.Errorf("%s runs no archives", e.Program).WithField("config.image").
			WithHintf("run `%s load -i FILE`, and use the name that it prints", e.Program)
	}
	local, err := inspect(ctx, e.Program, ref)
	if errors.Is(err, errNoResponse) {
		return nil, err
	}
	named, err := reference.ParseDockerRef(ref)
	switch {
	case local == nil && err != nil:
		return nil, sheaf.Invalid.Errorf("this is not an image reference: %v", err).WithField("config.image").
			WithHint(`write it as in "docker.io/library/alpine:3"`)
	case local == nil:
		return e.pull(ctx, named.String()) // Podman rejects short names
	}
	current, isPulled := local.findInRegistry(ctx, e.options, ref)
	if !isPulled || slices.Contains(local.digests(ref), current) {
		return local, nil
	}
	pinned := named.Name() + "@" + current // so that the user's tag stays
	if img, err := inspect(ctx, e.Program, pinned); err == nil {
		return img, nil
	}
	img, err := e.pull(ctx, pinned)
	if err != nil && ctx.Err() == nil && !e.options.NoPull {
		e.options.Warn(fmt.Sprintf("image %s may be out of date: %v; using the copy of %s", ref, err, e.Program))
		return local, nil
	}
	return img, err
}

// identify returns the identity of an image under a name, and records it if it is new. Without that record it is the ID, as in earlier
// releases.
func (img *Image) identify(cacheDir, ref string) string {
	if cacheDir == "" || img.content == [sha256.Size]byte{} {
		return img.ID
	}
	record := filepath.Join(cacheDir, fmt.Sprintf("content-%x", sha256.Sum256(append(img.content[:], ref...))))
	if first, _ := os.ReadFile(record); len(first) > 0 { // missing for a new image
		return string(first)
	}
	if os.MkdirAll(cacheDir, 0o700) == nil {
		_ = durable.WriteFile(record, []byte(img.ID)) // otherwise the next build counts as another image
	}
	return img.ID
}

// digests returns the digests that an image has in the repository of a reference.
func (img *Image) digests(ref string) (digests []string) {
	named, err := reference.ParseNormalizedNamed(ref)
	if err != nil {
		return nil
	}
	for _, repoDigest := range img.RepoDigests {
		if name, digest, _ := strings.Cut(repoDigest, "@"); name == named.Name() || name == reference.FamiliarName(named) {
			digests = append(digests, digest)
		}
	}
	return digests
}

// findInRegistry reports whether the registry has this very image, and returns the digest that the reference has there now. Only the
// registry can tell: Podman and newer Docker give digests also to images that were never pushed. While it is down, its last reply stands.
// Otherwise an outage would make an old copy count as a build, and -resume would replace finished outputs with that copy's.
func (img *Image) findInRegistry(ctx context.Context, options Options, ref string) (current string, ok bool) {
	digests := img.digests(ref)
	if len(digests) == 0 {
		return "", false
	}
	current, err := options.Registry.Resolve(ctx, ref, "")
	if err == nil && !slices.Contains(digests, current) {
		for _, digest := range digests {
			if _, err = options.Registry.Resolve(ctx, ref, digest); err == nil {
				break
			}
		}
	}
	if options.CacheDir == "" {
		return current, err == nil
	}
	lastReply := filepath.Join(options.CacheDir, fmt.Sprintf("%x", sha256.Sum256([]byte(ref+" "+img.ID))))
	last, _ := os.ReadFile(lastReply) // missing before the first reply
	if sheaf.ClassOf(err) == sheaf.Unavailable {
		return string(last), len(last) > 0
	}
	if err == nil && string(last) != current && os.MkdirAll(options.CacheDir, 0o700) == nil {
		_ = durable.WriteFile(lastReply, []byte(current)) // otherwise an outage makes the image count as a build
	}
	return current, err == nil
}

// inspect returns an image that the engine has.
func inspect(ctx context.Context, program, ref string) (*Image, error) {
	var list []*struct {
		Image
		Config                    json.RawMessage // with the fields that only the engine knows
		RootFS                    struct{ Layers []string }
		Os, Architecture, Variant string
	}
	if err := query(ctx, &list, program, "image", "inspect", "--", ref); err != nil {
		return nil, err
	}
	if len(list) != 1 || list[0] == nil {
		return nil, fmt.Errorf("%s image inspect: got %d images for %q", program, len(list), ref)
	}
	found, img := list[0], &list[0].Image
	img.ID = "sha256:" + strings.TrimPrefix(img.ID, "sha256:") // Podman's has no prefix
	if len(found.Config) > 0 {
		if err := json.Unmarshal(found.Config, &img.Config); err != nil {
			return nil, fmt.Errorf("%s image inspect: %w", program, err)
		}
	}
	if len(found.RootFS.Layers) > 0 {
		img.content = sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q %q", found.RootFS.Layers, found.Config, found.Os, found.Architecture,
			found.Variant))
	}
	return img, nil
}

// ErrNotPulled is the error of an engine with [Options.NoPull] that does not have an image.
var ErrNotPulled = errors.New("the image has not been pulled")

func (e *Engine) pull(ctx context.Context, ref string) (*Image, error) {
	if e.options.NoPull {
		return nil, ErrNotPulled
	}
	pulling, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(pullSilence, func() { cancel(fmt.Errorf("no progress for %s", pullSilence)) })
	defer silence.Stop()
	var last string
	output := &lineWriter{onLine: func(line string) {
		last = line
		silence.Reset(pullSilence)
		e.options.Progress(line)
	}}
	e.options.Progress(fmt.Sprintf("pulling %s with %s", ref, e.Program))
	if err := run(pulling, output, output, e.Program, "pull", "--", ref); err != nil {
		return nil, commandError(e.Program, "pull", last, err)
	}
	return inspect(ctx, e.Program, ref)
}

// lineWriter calls a function with each line that is not empty.
type lineWriter struct {
	onLine func(string)
	rest   string
}

func (w *lineWriter) Write(p []byte) (int, error) {
	lines := strings.Split(w.rest+string(p), "\n")
	w.rest = lines[len(lines)-1]
	for _, line := range lines[:len(lines)-1] {
		if line = strings.TrimSpace(line); line != "" {
			w.onLine(line)
		}
	}
	return len(p), nil
}
