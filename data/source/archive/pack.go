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

const footSize = 8 + sha256.Size + len(magic)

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
	in      *input
	w       *bufio.Writer
	at      int64 // bytes of contents written
	limits  Limits
	members []member
	names   map[string]int  // path to index in members
	dirs    map[string]bool // directories that have members below them; nil until isDir is called
	buf     []byte
}

// name returns the clean path of a member, "" for the archive's root. The given name may begin with "./" or "/", and
// end with "/".
func (p *packer) name(given string) (string, error) {
	const hint = "make the archive from within the directory, as in tar -C DIR -cf x.tar ."
	switch {
	case len(given) > maxName:
		return "", tooLarge(fmt.Sprintf("%d bytes", maxName), "the name of a member has %d bytes", len(given))
	case strings.IndexByte(given, 0) >= 0:
		return "", invalid(hint, "the name %q of a member holds a NUL", given)
	}
	for part := range strings.SplitSeq(given, "/") {
		if part == ".." {
			return "", invalid(hint, "member %q leads out of the archive", given)
		}
	}
	clean := path.Clean(strings.TrimLeft(given, "/"))
	if clean == "." {
		return "", nil
	}
	return clean, nil
}

func (p *packer) tooMany() error {
	return tooLarge(fmt.Sprintf("%d members", p.limits.Members), "the archive has too many members")
}

// add adds a member. It replaces an earlier member of the same name.
func (p *packer) add(m member) error {
	if i, twice := p.names[m.Path]; twice {
		was := p.members[i].Kind
		if (m.Kind == sheaf.EntryDir) != (was == sheaf.EntryDir) {
			return invalid("make it again, with each name once", "member %q is in the archive twice, once as a directory", m.Path)
		}
		p.members[i] = m
		return nil
	}
	if len(p.members) == p.limits.Members {
		return p.tooMany()
	}
	p.names[m.Path] = len(p.members)
	p.members = append(p.members, m)
	return nil
}

// left returns how many more bytes may be unpacked.
func (p *packer) left() int64 {
	return max(0, p.limits.after(p.in.n)-p.at)
}

// file adds a file with its content.
func (p *packer) file(name string, r io.Reader, exec bool) error {
	m := member{Path: name, Kind: sheaf.EntryFile, exec: exec, offset: p.at}
	if p.buf == nil {
		p.buf = make([]byte, 256<<10)
	}
	h := sha256.New()
	for {
		if err := p.ctx.Err(); err != nil {
			return err
		}
		n, err := r.Read(p.buf)
		if int64(n) > p.left() {
			return p.limits.exceeded("unpacking stopped at member %q: more comes out than may", name)
		}
		h.Write(p.buf[:n])
		p.at += int64(n)
		if _, err := p.w.Write(p.buf[:n]); err != nil {
			return fmt.Errorf("write the pack: %w", err)
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return damaged(fmt.Errorf("%q: %w", name, err))
		}
	}
	m.size = p.at - m.offset
	h.Sum(m.digest[:0])
	return p.add(m)
}

// hardLink adds another name for an earlier member, which may also be a symlink or a pipe.
func (p *packer) hardLink(name, to string) error {
	i, ok := p.names[to]
	if !ok || p.members[i].Kind == sheaf.EntryDir {
		return invalid("make it again from files alone", "member %q is a hard link to %q, which is not an earlier file", name, to)
	}
	m := p.members[i]
	m.Path = name
	return p.add(m)
}

// finish resolves the symlinks and writes the index and the footer.
func (p *packer) finish() error {
	followed := make([]member, len(p.members))
	for i, m := range p.members {
		if followed[i] = m; m.Kind == 0 {
			followed[i] = p.follow(m)
		}
	}
	var list []byte
	for _, m := range followed {
		list = append(list, byte(m.Kind))
		if m.exec {
			list[len(list)-1] |= execFlag
		}
		list = binary.AppendUvarint(list, uint64(len(m.Path)))
		list = append(list, m.Path...)
		if m.Kind == sheaf.EntryFile {
			list = binary.AppendUvarint(list, uint64(m.offset))
			list = binary.AppendUvarint(list, uint64(m.size))
			list = append(list, m.digest[:]...)
		}
		if m.Kind == sheaf.EntryDirLink {
			list = binary.AppendUvarint(list, uint64(len(m.link)))
			list = append(list, m.link...)
		}
	}
	sum := sha256.Sum256(list)
	foot := append(binary.BigEndian.AppendUint64(nil, uint64(p.at)), sum[:]...)
	foot = append(foot, magic...)
	for _, b := range [][]byte{list, foot} {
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

// follow returns the target of the link m, under the link's own path.
func (p *packer) follow(m member) member {
	if strings.HasPrefix(m.link, "/") {
		return member{Path: m.Path, Kind: sheaf.EntryEscape}
	}
	rest := strings.Split(m.link, "/")
	at := path.Dir(m.Path)
	for links := 1; len(rest) > 0; {
		part := rest[0]
		rest = rest[1:]
		switch part {
		case "", ".":
			continue
		case "..":
			if at == "." {
				return member{Path: m.Path, Kind: sheaf.EntryEscape}
			}
			at = path.Dir(at)
			continue
		}
		at = path.Join(at, part)
		i, ok := p.names[at]
		switch {
		case !ok && p.isDir(at):
		case !ok || len(rest) > 0 && p.members[i].Kind == sheaf.EntryFile:
			return member{Path: m.Path, Kind: sheaf.EntryDangling}
		case p.members[i].Kind == 0:
			next := p.members[i].link
			if links++; links > maxLinks {
				return member{Path: m.Path, Kind: sheaf.EntryDangling}
			}
			if strings.HasPrefix(next, "/") {
				return member{Path: m.Path, Kind: sheaf.EntryEscape}
			}
			rest = append(strings.Split(next, "/"), rest...)
			at = path.Dir(at)
		}
	}
	if i, ok := p.names[at]; ok && p.members[i].Kind != sheaf.EntryDir {
		to := p.members[i]
		to.Path = m.Path
		return to
	}
	return member{Path: m.Path, Kind: sheaf.EntryDirLink, link: at}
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

func tag(digest []byte) string { return "sha256:" + hex.EncodeToString(digest) }
