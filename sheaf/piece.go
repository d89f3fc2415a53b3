package sheaf

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"
)

// Piece is a part of a file between two of its records. The atom of a piece has it as its identity.
type Piece struct {
	File     string // name of the whole file, in the directory of the atom
	Identity string // of the whole file

	// The piece consists of the first Header bytes of the file and of Length bytes from Offset on, all after
	// decompression.
	Header, Offset, Length int64

	// Compression is "gzip" or "zstd"; empty for a plain file. Decompressing the bytes From to To-1 of the file gives
	// Skip other bytes, and then those from Offset on.
	Compression    string
	From, To, Skip int64

	SHA256 string // of the piece as tasks read it, in hexadecimal digits; empty if unknown

	// RowGroups is set in a piece of a Parquet file. Then Length is the size of the piece with its own footer, Offset is where
	// its first page is in the file, and the bytes From to To-1 of the file describe its row groups.
	RowGroups RowGroups
}

// RowGroups locates the row groups of a [Piece] in a Parquet file.
type RowGroups struct {
	FirstRow, Rows   int64 // FirstRow counts from 0
	ListFrom, ListTo int64 // the list of all row groups in the file's footer
}

// IsParquet reports whether the piece is one of a Parquet file.
func (p *Piece) IsParquet() bool { return p.RowGroups.ListTo > 0 }

// Compressions of a [Piece].
const (
	Gzip = "gzip"
	Zstd = "zstd"
)

// piecePrefix is the prefix of a piece's identity.
const piecePrefix = "piece:"

// Size returns the number of bytes that tasks read.
func (p *Piece) Size() int64 { return p.Header + p.Length }

// String returns the piece as an identity.
func (p *Piece) String() string {
	b := append([]byte(piecePrefix), url.PathEscape(p.File)...)
	number := func(name string, n int64) { b = strconv.AppendInt(append(b, name...), n, 10) }
	number("?offset=", p.Offset)
	number("&length=", p.Length)
	if p.Header > 0 {
		number("&header=", p.Header)
	}
	if p.Compression != "" {
		b = append(append(b, "&compression="...), p.Compression...)
		number("&from=", p.From)
		number("&to=", p.To)
		number("&skip=", p.Skip)
	}
	if p.IsParquet() {
		number("&from=", p.From)
		number("&to=", p.To)
		number("&first_row=", p.RowGroups.FirstRow)
		number("&rows=", p.RowGroups.Rows)
		number("&list_from=", p.RowGroups.ListFrom)
		number("&list_to=", p.RowGroups.ListTo)
	}
	if p.SHA256 != "" {
		b = append(append(b, "&sha256="...), p.SHA256...)
	}
	return string(append(append(b, "&of="...), url.QueryEscape(p.Identity)...))
}

// IsPiece reports whether an atom's identity is that of a piece.
func IsPiece(identity string) bool { return strings.HasPrefix(identity, piecePrefix) }

// ParsePiece returns the piece with the given identity.
func ParsePiece(identity string) (Piece, error) {
	bad := func() (Piece, error) {
		return Piece{}, Internal.New("the identity " + strconv.Quote(identity) + " of a piece is malformed")
	}
	rest, ok := strings.CutPrefix(identity, piecePrefix)
	name, query, has := strings.Cut(rest, "?")
	if !ok || !has {
		return bad()
	}
	var p Piece
	var err error
	p.File, err = url.PathUnescape(name)
	if err != nil || p.File == "" || p.File == "." || p.File == ".." ||
		strings.ContainsAny(p.File, "/\x00") {
		return bad()
	}
	fields, err := url.ParseQuery(query)
	if err != nil {
		return bad()
	}
	for name, n := range map[string]*int64{"offset": &p.Offset, "length": &p.Length, "header": &p.Header, "from": &p.From, "to": &p.To,
		"skip": &p.Skip, "first_row": &p.RowGroups.FirstRow, "rows": &p.RowGroups.Rows, "list_from": &p.RowGroups.ListFrom,
		"list_to": &p.RowGroups.ListTo} {
		if text := fields.Get(name); text != "" {
			*n, err = strconv.ParseInt(text, 10, 64)
			if err != nil || *n < 0 {
				return bad()
			}
		}
	}
	p.Compression, p.SHA256, p.Identity = fields.Get("compression"), fields.Get("sha256"), fields.Get("of")
	if p.Compression != "" && p.Compression != Gzip && p.Compression != Zstd || p.Identity == "" {
		return bad()
	}
	return p, nil
}

// PieceContent returns what identifies the content of the piece with the given identity. If everywhere is false, the
// content is known only within its source.
func PieceContent(identity string) (content string, everywhere bool) {
	if p, err := ParsePiece(identity); err == nil && p.SHA256 != "" {
		return "sha256:" + p.SHA256, true
	}
	return identity, false
}

// IdentityText returns an identity for people: for that of a piece, its place in the file.
func IdentityText(identity string) string {
	p, err := ParsePiece(identity)
	if err != nil {
		return identity
	}
	if g := p.RowGroups; p.IsParquet() {
		return fmt.Sprintf("%d rows from row %d of %s (%s)", g.Rows, g.FirstRow, p.File, p.Identity)
	}
	unpacked := ""
	if p.Compression != "" {
		unpacked = ", decompressed"
	}
	return fmt.Sprintf("bytes %d-%d of %s%s (%s)", p.Offset, p.Offset+p.Length-1, p.File, unpacked, p.Identity)
}
