package archive

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// A pack has the contents of all files, then the index, then a footer: the offset of the index (8 bytes, big endian),
// the index's sha256, and magic. Each member in the index has its kind (a byte, with execFlag), the length of its path,
// and the path. Files also have their offset and size as varints, and their sha256. Links to directories also have the length
// and path of that directory.
const magic = "SHFPACK2"

const footerSize = 8 + sha256.Size + len(magic)

// execFlag marks an executable file in the index.
const execFlag = 0x80

// member is a member of the archive.
type member struct {
	Path   string
	Kind   sheaf.EntryKind // 0 for a symlink until finish resolves it
	exec   bool
	offset int64
	size   int64
	digest [sha256.Size]byte
	link   string // the target of a symlink; finish replaces it with the path of the linked directory
}

// packer writes a pack.
type packer struct {
	ctx     context.Context
	in      *countingReader
	w       *bufio.Writer
	offset  int64 // bytes of contents written
	limits  Limits
	members []member
	names   map[string]int  // path to index in members
	dirs    map[string]bool // directories that have members below them; nil until isDir is called
	buf     []byte
}

// cleanName returns the clean path of a member, "" for the archive's root. The given name may begin with "./" or "/", and
// end with "/".
func (p *packer) cleanName(rawName string) (string, error) {
	const hint = "create the archive from within the directory, as in tar -C DIR -cf x.tar ."
	switch {
	case len(rawName) > maxName:
		return "", tooLarge(fmt.Sprintf("%d bytes", maxName), "the name of a member has %d bytes", len(rawName))
	case strings.IndexByte(rawName, 0) >= 0:
		return "", invalid(hint, "the name %q of a member contains a NUL", rawName)
	}
	for part := range strings.SplitSeq(rawName, "/") {
		if part == ".." {
			return "", invalid(hint, "member %q leads out of the archive", rawName)
		}
	}
	clean := path.Clean(strings.TrimLeft(rawName, "/"))
	if clean == "." {
		return "", nil
	}
	return clean, nil
}

func (p *packer) tooManyError() error {
	return tooLarge(fmt.Sprintf("%d members", p.limits.Members), "the archive has too many members")
}

// add adds a member. It replaces an earlier member of the same name.
func (p *packer) add(m member) error {
	if i, duplicate := p.names[m.Path]; duplicate {
		previous := p.members[i].Kind
		if (m.Kind == sheaf.EntryDir) != (previous == sheaf.EntryDir) {
			return invalid("recreate it, with each name once", "member %q is in the archive twice, once as a directory", m.Path)
		}
		p.members[i] = m
		return nil
	}
	if len(p.members) == p.limits.Members {
		return p.tooManyError()
	}
	p.names[m.Path] = len(p.members)
	p.members = append(p.members, m)
	return nil
}

// remaining returns how many more bytes may be unpacked.
func (p *packer) remaining() int64 {
	return max(0, p.limits.allowance(p.in.n)-p.offset)
}

// addFile adds a file with its content.
func (p *packer) addFile(name string, r io.Reader, exec bool) error {
	m := member{Path: name, Kind: sheaf.EntryFile, exec: exec, offset: p.offset}
	if p.buf == nil {
		p.buf = make([]byte, 256<<10)
	}
	h := sha256.New()
	for {
		if err := p.ctx.Err(); err != nil {
			return err
		}
		n, err := r.Read(p.buf)
		if int64(n) > p.remaining() {
			return p.limits.exceededError("unpack member %q: the output exceeds the limit", name)
		}
		h.Write(p.buf[:n])
		p.offset += int64(n)
		if _, err := p.w.Write(p.buf[:n]); err != nil {
			return fmt.Errorf("write the pack: %w", err)
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return corruptError(fmt.Errorf("%q: %w", name, err))
		}
	}
	m.size = p.offset - m.offset
	h.Sum(m.digest[:0])
	return p.add(m)
}

// addHardLink adds another name for an earlier member, which may also be a symlink or a pipe.
func (p *packer) addHardLink(name, target string) error {
	i, ok := p.names[target]
	if !ok || p.members[i].Kind == sheaf.EntryDir {
		return invalid("recreate it from files alone", "member %q is a hard link to %q, which is not an earlier file", name, target)
	}
	m := p.members[i]
	m.Path = name
	return p.add(m)
}

// finish resolves the symlinks and writes the index and the footer.
func (p *packer) finish() error {
	resolved := make([]member, len(p.members))
	for i, m := range p.members {
		resolved[i] = m
		if m.Kind == 0 {
			resolved[i] = p.resolveLink(m)
		}
	}
	var index []byte
	for _, m := range resolved {
		index = append(index, byte(m.Kind))
		if m.exec {
			index[len(index)-1] |= execFlag
		}
		index = binary.AppendUvarint(index, uint64(len(m.Path)))
		index = append(index, m.Path...)
		if m.Kind == sheaf.EntryFile {
			index = binary.AppendUvarint(index, uint64(m.offset))
			index = binary.AppendUvarint(index, uint64(m.size))
			index = append(index, m.digest[:]...)
		}
		if m.Kind == sheaf.EntryDirLink {
			index = binary.AppendUvarint(index, uint64(len(m.link)))
			index = append(index, m.link...)
		}
	}
	sum := sha256.Sum256(index)
	footer := append(binary.BigEndian.AppendUint64(nil, uint64(p.offset)), sum[:]...)
	footer = append(footer, magic...)
	for _, b := range [][]byte{index, footer} {
		if _, err := p.w.Write(b); err != nil {
			return fmt.Errorf("write the pack: %w", err)
		}
	}
	if err := p.w.Flush(); err != nil {
		return fmt.Errorf("write the pack: %w", err)
	}
	return nil
}

// maxLinks is how many links a path may pass through, the same as the kernel's limit.
const maxLinks = 40

// resolveLink returns the target of the link m, under the link's own path.
func (p *packer) resolveLink(m member) member {
	if strings.HasPrefix(m.link, "/") {
		return member{Path: m.Path, Kind: sheaf.EntryEscape}
	}
	rest := strings.Split(m.link, "/")
	current := path.Dir(m.Path)
	for links := 1; len(rest) > 0; {
		part := rest[0]
		rest = rest[1:]
		switch part {
		case "", ".":
			continue
		case "..":
			if current == "." {
				return member{Path: m.Path, Kind: sheaf.EntryEscape}
			}
			current = path.Dir(current)
			continue
		}
		current = path.Join(current, part)
		i, ok := p.names[current]
		switch {
		case !ok && p.isDir(current):
		case !ok || len(rest) > 0 && p.members[i].Kind == sheaf.EntryFile:
			return member{Path: m.Path, Kind: sheaf.EntryDangling}
		case p.members[i].Kind == 0:
			next := p.members[i].link
			links++
			if links > maxLinks {
				return member{Path: m.Path, Kind: sheaf.EntryDangling}
			}
			if strings.HasPrefix(next, "/") {
				return member{Path: m.Path, Kind: sheaf.EntryEscape}
			}
			rest = append(strings.Split(next, "/"), rest...)
			current = path.Dir(current)
		}
	}
	if i, ok := p.names[current]; ok && p.members[i].Kind != sheaf.EntryDir {
		target := p.members[i]
		target.Path = m.Path
		return target
	}
	return member{Path: m.Path, Kind: sheaf.EntryDirLink, link: current}
}

// isDir reports whether a path that is not a member has members below it.
func (p *packer) isDir(dir string) bool {
	if p.dirs == nil {
		p.dirs = map[string]bool{".": true}
		for _, m := range p.members {
			for d := path.Dir(m.Path); !p.dirs[d]; d = path.Dir(d) {
				p.dirs[d] = true
			}
		}
	}
	return p.dirs[dir]
}

func digestIdentity(digest []byte) string { return "sha256:" + hex.EncodeToString(digest) }
