package items

import (
	"path"
	"path/filepath"
)

// Piece is a part of a file or of stdin, between two records.
type Piece struct {
	File int    // the index of its file in the list of files; -1 for stdin
	Name string // its own base name, as in big.000003.csv
	ID   string // identifies its range in the file, or its content if it is from stdin
	Path string // the temporary file that stands for {}; "" if the task reads the piece from stdin

	// Before and After surround the task's command when it is printed, and show where the piece comes from.
	Before, After string
}

// pieceItem is a piece as an item of a list.
type pieceItem struct {
	Piece
	files []string // the file's path; nil for stdin
	out   string
}

// SetPieces replaces the files of the list by their pieces. The value of a piece is its name in the directory of its file.
func (l *List) SetPieces(pieces []Piece) {
	values := make([]string, len(pieces))
	l.pieces = make([]pieceItem, len(pieces))
	for i, p := range pieces {
		item := pieceItem{Piece: p, out: p.Name}
		values[i] = GuardDash(p.Name)
		if p.File >= 0 {
			item.files = l.Files(p.File)
			item.out = path.Join(path.Dir(l.Out(p.File)), p.Name)
			if dir, _ := filepath.Split(item.files[0]); dir != "" {
				values[i] = dir + p.Name
			}
		}
		l.pieces[i] = item
	}
	l.Kind, l.Columns, l.values = Pieces, []string{"1"}, values
	l.skips, l.inOut = nil, nil
}

// Piece returns an item of a list of pieces.
func (l *List) Piece(item int) *Piece { return &l.pieces[item].Piece }
