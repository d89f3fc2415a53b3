package pieces

import (
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// binaryFormats have no lines. Their signatures are those after decompression.
var binaryFormats = []struct {
	name      string
	offset    int
	signature string
}{
	{"BAM", 0, "BAM\x01"},
	{"BCF", 0, "BCF\x02"},
	{"BCF", 0, "BCF\x04"},
	{"CRAM", 0, "CRAM\x02"},
	{"CRAM", 0, "CRAM\x03"},
	{"tar", 257, "ustar\x00"},
	{"tar", 257, "ustar  \x00"},
	{"zip", 0, "PK\x03\x04"},
	{"7z", 0, "7z\xbc\xaf"},
	{"HDF5", 0, "\x89HDF"},
	{"SQLite", 0, "SQLite format 3\x00"},
	{"NumPy", 0, "\x93NUMPY"},
	{"Arrow", 0, "ARROW1\x00"},
	{"Avro", 0, "Obj\x01"},
	{"PDF", 0, "%PDF-"},
	{"PNG", 0, "\x89PNG"},
	{"JPEG", 0, "\xff\xd8\xff"},
}

// rejectBinary returns an error for content that would be corrupted by a cut at a newline.
func rejectBinary(head []byte) error {
	for _, f := range binaryFormats {
		if len(head) > f.offset && strings.HasPrefix(string(head[f.offset:]), f.signature) {
			return sheaf.Invalid.Errorf("%s is a binary format, which cannot be cut at newlines", f.name).
				WithHint("omit -pipe to give each task a whole file, or pipe in its content as text; -records lines cuts it anyway")
		}
	}
	return nil
}
