package source

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/text/unicode/norm"

	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/schemes"
)

// Open opens the source at a URL or at an absolute local path. The error is Invalid for an unknown scheme,
// Unsupported for a scheme without an opener in the configuration, Denied for a location that the configuration does not allow, and
// NotFound for one that does not exist.
func Open(rawURL string, cfg Config) (Source, error) {
	if scheme, _, ok := strings.Cut(rawURL, "://"); ok && cfg.Others[scheme] != nil {
		return cfg.Others[scheme](rawURL)
	}
	path, err := filePath(rawURL)
	if err != nil {
		return nil, err
	}
	return openFile(path, cfg)
}

// OpenInput is [Open] for an input of a job.
func OpenInput(in sheaf.Input, cfg Config) (Source, error) {
	switch {
	case in.IsWebDir():
		return Open(in.Source+"#dir", cfg)
	case !in.Latest:
		src, err := Open(in.Source, cfg)
		if files, ok := src.(*fileSource); ok && in.ByContent {
			return contentSource{files}, nil
		}
		return src, err
	case cfg.Published == nil:
		return nil, sheaf.Unsupported.New("published results cannot be read here")
	}
	return cfg.Published.Open(in)
}

// OpenLocal opens a directory or file of this machine, wherever it is.
func OpenLocal(path string) (Source, error) {
	path, err := hostpath.Abs(path)
	if err == nil {
		_, err = os.Stat(path)
	}
	if err != nil {
		return nil, wrapFSError("open "+strconv.Quote(path), "", err)
	}
	return openFile(path, Config{Files: []Root{{Path: path}}})
}

// filePath returns the clean path of a file URL or a plain path.
func filePath(rawURL string) (string, error) {
	path := rawURL
	if scheme, rest, ok := strings.Cut(rawURL, "://"); ok && !strings.Contains(scheme, "/") {
		if scheme != "file" {
			if schemes.Lookup(scheme).Name != "" {
				return "", sheaf.Unsupported.Errorf("source %q: this client does not read %s:// sources", rawURL, scheme).
					WithField("source").WithHint("name one in its configuration, or copy the files to where it can read them: file:///…")
			}
			return "", InvalidURL(rawURL, "has the unknown scheme "+scheme, "write file:///path")
		}
		rest = strings.TrimPrefix(rest, "localhost")
		if !strings.HasPrefix(rest, "/") {
			return "", InvalidURL(rawURL, "names a host", "a path is absolute and the URL has three slashes: file:///"+rest)
		}
		var err error
		if path, err = url.PathUnescape(rest); err != nil {
			return "", InvalidURL(rawURL, "has a malformed %-escape", "write a literal % as %25, or give the plain path")
		}
	}
	switch {
	case path == "":
		return "", InvalidURL(rawURL, "is empty", "write file:///path")
	case path[0] != '/':
		return "", InvalidURL(rawURL, "is not absolute", "write file:///path")
	case strings.IndexByte(path, 0) >= 0:
		return "", InvalidURL(rawURL, "contains a NUL byte", "no file has one in its name")
	}
	return filepath.Clean(path), nil
}

// openFile opens the directory or file at path if it is under one of the roots after links are resolved.
func openFile(path string, cfg Config) (Source, error) {
	realPath, err := filepath.EvalSymlinks(path)
	if composed := norm.NFC.String(path); errors.Is(err, fs.ErrNotExist) && composed != path {
		// A name is used as written first. Editors and Macs may have decomposed a name that the file system stores
		// composed.
		return openFile(composed, cfg)
	}
	if err != nil {
		// Reveal whether a path exists only where jobs may read.
		if !cfg.allows(path) {
			return nil, deniedError(path)
		}
		if err := cfg.checkExceptions(path); err != nil {
			return nil, err
		}
		if hint := schemes.CIDHint(path); hint != "" && errors.Is(err, fs.ErrNotExist) {
			return nil, sheaf.NotFound.Errorf("open source %q: no such file or directory", path).WithField("source").WithHint(hint)
		}
		return nil, wrapFSError("open source "+strconv.Quote(path), "source", err)
	}
	if !cfg.allows(realPath) {
		return nil, deniedError(path)
	}
	if err := cfg.checkExceptions(realPath); err != nil {
		return nil, err
	}
	info, err := netfs.Lstat(realPath)
	if err != nil {
		return nil, wrapFSError("open source "+strconv.Quote(path), "source", err)
	}
	s := &fileSource{requestedPath: path, realPath: realPath, config: cfg}
	switch {
	case info.IsDir():
	case info.Mode().IsRegular():
		s.realPath, s.singleName, s.singleTarget = filepath.Dir(realPath), filepath.Base(path), filepath.Base(realPath)
		s.requestedPath = s.realPath
	default:
		return nil, sheaf.Invalid.Errorf("source %s is neither a directory nor a file", strconv.Quote(path)).WithField("source").
			WithHint("name a directory, or one file")
	}
	for _, result := range cfg.LeftOut {
		if dir, err := filepath.EvalSymlinks(result); err == nil && dir != realPath && sheaf.PathWithin(dir, realPath) {
			s.leftOut = append(s.leftOut, strings.TrimPrefix(dir[len(realPath):], "/"))
		}
	}
	for _, own := range cfg.Unfollowed {
		own = resolveLinks(own)
		if !sheaf.PathWithin(realPath, own) {
			s.unfollowed = append(s.unfollowed, own)
		}
	}
	s.initVersions()
	if err := s.restrict(realPath); err != nil {
		return nil, err
	}
	if s.dir, err = openRoot(s.realPath); err != nil {
		return nil, wrapFSError("open source "+strconv.Quote(path), "source", err)
	}
	return s, nil
}

// allows reports whether a path is under one of the roots.
func (c Config) allows(path string) bool {
	return slices.ContainsFunc(c.Files, func(r Root) bool {
		realPath, err := filepath.EvalSymlinks(r.Path)
		return err == nil && sheaf.PathWithin(path, realPath) // a missing root contains nothing
	})
}

// checkExceptions returns an error if no root offers all of a path that [Config.allows].
func (c Config) checkExceptions(path string) (err error) {
	for _, r := range c.Files {
		if (Config{Files: []Root{r}}).allows(path) {
			if err = r.CheckExceptions(path); err == nil {
				return nil
			}
		}
	}
	return err
}

// CheckExceptions returns an error if a path of the root, with links resolved, is within one of its exceptions or contains one.
func (r Root) CheckExceptions(path string) error {
	for _, except := range r.Except {
		except, err := filepath.EvalSymlinks(except)
		if err != nil {
			continue // a missing path contains nothing
		}
		if root, _ := filepath.EvalSymlinks(r.Path); sheaf.PathWithin(root, except) {
			continue
		}
		if sheaf.PathWithin(path, except) {
			return sheaf.Denied.Errorf("%q belongs to the agent or to other namespaces", path).WithHint("name another directory")
		}
		if sheaf.PathWithin(except, path) {
			return sheaf.Denied.Errorf("%q contains files of the agent or of other namespaces", path).WithHint("name a directory below it")
		}
	}
	return nil
}

func deniedError(path string) error {
	return sheaf.Denied.Errorf("source %s is not in a directory that jobs may read on this client", strconv.Quote(path)).
		WithField("source").
		WithHintf("add file_root %q {} to the client block of the agent's configuration", path)
}

// wrapFSError adds a class and the failed step to a file system error.
func wrapFSError(step, field string, err error) error {
	var sheafErr *sheaf.Error
	if errors.As(err, &sheafErr) {
		return fmt.Errorf("%s: %w", step, err)
	}
	class, hint := sheaf.Unavailable, ""
	msg := err
	var pe *fs.PathError
	if errors.As(err, &pe) {
		msg = pe.Err
	}
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		class, hint = sheaf.NotFound, "check the path: it must exist on each client that reads it; -upload sends it from your machine"
	case errors.Is(err, fs.ErrPermission):
		class, hint = sheaf.Denied, "let the agent's user read it"
		if os.Geteuid() == 0 {
			hint += "; " + netfs.RootSquashHint
		}
	}
	return class.New(step).WithCause(msg).WithField(field).WithHint(hint)
}
