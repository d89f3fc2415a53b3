package archive

import (
	"archive/zip"
	"encoding/binary"
	"hash/crc32"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
)

const (
	// Systems that create members, from the upper byte of CreatorVersion.
	madeByDOS  = 0 // also Windows Explorer and .NET
	madeByNTFS = 11

	flagUTF8    = 1 << 11 // a bit of Flags
	unicodePath = 0x7075  // ID of the extra field with the name in UTF-8
)

// zipName returns the path of a member, as unzip does. Windows tools write names in the DOS code page unless the
// member says otherwise, and some use \ for /.
func zipName(h *zip.FileHeader) string {
	name, creator := h.Name, h.CreatorVersion>>8
	windows := creator == madeByDOS || creator == madeByNTFS
	if h.Flags&flagUTF8 == 0 {
		if unicodeName, ok := pathInExtra(h.Extra, name); ok {
			name = unicodeName
		} else if windows && !utf8.ValidString(name) {
			if decoded, err := charmap.CodePage437.NewDecoder().String(name); err == nil {
				name = decoded
			}
		}
	}
	if windows && !strings.Contains(name, "/") {
		name = strings.ReplaceAll(name, `\`, "/")
	}
	return name
}

// pathInExtra finds the Unicode path in the extra fields. It is ignored if a tool changed the name but not this
// field.
func pathInExtra(extra []byte, name string) (string, bool) {
	for len(extra) >= 4 {
		id, size := binary.LittleEndian.Uint16(extra), int(binary.LittleEndian.Uint16(extra[2:]))
		extra = extra[4:]
		if size > len(extra) {
			return "", false
		}
		field := extra[:size]
		extra = extra[size:]
		if id == unicodePath && size > 5 && field[0] == 1 {
			path := string(field[5:])
			return path, binary.LittleEndian.Uint32(field[1:]) == crc32.ChecksumIEEE([]byte(name)) && utf8.ValidString(path)
		}
	}
	return "", false
}
