package archive

import (
	"archive/tar"
	"errors"
	"io"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// Member types that only GNU tar writes.
const (
	gnuDumpDir     = 'D' // a directory with a list of its former content, in incremental backups
	gnuVolume      = 'V' // the archive's label
	gnuMultiVolume = 'M' // the rest of a file from the previous volume
)

// readTar reads a tar stream to its end, including data that follows it in a compressed stream.
func (p *packer) readTar(r io.Reader) error {
	t := tar.NewReader(r)
	for {
		h, err := t.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return corruptError(err)
		}
		if h.Typeflag == tar.TypeXGlobalHeader || h.Typeflag == gnuVolume {
			continue
		}
		name, err := p.cleanName(h.Name)
		if err != nil {
			return err
		}
		if name == "" {
			continue // the archive's root
		}
		if err := p.addTarMember(name, h, t); err != nil {
			return err
		}
	}
	// Reading the rest verifies the compressed stream.
	if _, err := io.Copy(io.Discard, io.LimitReader(r, p.remaining())); err != nil {
		return corruptError(err)
	}
	return nil
}

// addTarMember adds a member.
func (p *packer) addTarMember(name string, h *tar.Header, content io.Reader) error {
	switch h.Typeflag {
	case tar.TypeDir, gnuDumpDir:
		return p.add(member{Path: name, Kind: sheaf.EntryDir})
	case tar.TypeSymlink:
		return p.add(member{Path: name, link: h.Linkname})
	case tar.TypeLink:
		target, err := p.cleanName(h.Linkname)
		if err != nil {
			return err
		}
		return p.addHardLink(name, target)
	case tar.TypeFifo:
		return p.add(member{Path: name, Kind: sheaf.EntryFIFO})
	case tar.TypeChar, tar.TypeBlock:
		return p.add(member{Path: name, Kind: sheaf.EntryDevice})
	case gnuMultiVolume:
		return invalid("join the volumes: unpack them with tar -xM, and create one archive", "member %q began in another volume", name)
	}
	if strings.HasSuffix(h.Name, "/") && h.Size == 0 { // how old versions of tar mark a directory
		return p.add(member{Path: name, Kind: sheaf.EntryDir})
	}
	return p.addFile(name, content, h.Mode&0o111 != 0) // including unknown types, as POSIX requires and GNU tar does
}
