package records

import "github.com/sheaf-run/agent/sheaf"

// maxBuffered bounds the pieces of a file in memory to about 13 MB. At the default size they cover 4 TiB.
const maxBuffered = 1 << 16

// Pieces are the pieces of a file. If there are too many to hold in memory, [Pieces.Each] cuts the file again.
type Pieces struct {
	Count    int
	Buffered []sheaf.Piece // the first ones

	cut func(yield func(*sheaf.Piece) error) error
}

// Collect calls cut, which must yield the same pieces every time. It fails if there are more than rule.MaxPieces.
func Collect(rule Rule, cut func(yield func(*sheaf.Piece) error) error) (Pieces, error) {
	p := Pieces{cut: cut}
	err := cut(func(piece *sheaf.Piece) error {
		p.Count++
		if p.Count <= maxBuffered {
			p.Buffered = append(p.Buffered, *piece)
		}
		if rule.MaxPieces > 0 && p.Count > rule.MaxPieces {
			return sheaf.TooLarge.New("it has too many pieces").WithField("split.max_bytes").WithLimitf("%d pieces", rule.MaxPieces).
				WithRemedy(sheaf.RemedyLargerPieces, "")
		}
		return nil
	})
	return p, err
}

// Each passes the pieces to yield, in order.
func (p Pieces) Each(yield func(*sheaf.Piece) error) error {
	if p.Count > len(p.Buffered) {
		return p.cut(yield)
	}
	for i := range p.Buffered {
		if err := yield(&p.Buffered[i]); err != nil {
			return err
		}
	}
	return nil
}
