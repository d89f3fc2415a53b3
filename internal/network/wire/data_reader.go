package wire

import "io"

// NewDataReader returns a reader of the data in the messages of a stream. next returns that of the next message, or io.EOF.
func NewDataReader(next func() ([]byte, error)) io.Reader { return &dataReader{next: next} }

type dataReader struct {
	next func() ([]byte, error)
	rest []byte
}

// Read implements io.Reader.
func (r *dataReader) Read(b []byte) (int, error) {
	for len(r.rest) == 0 {
		data, err := r.next()
		if err != nil {
			return 0, err
		}
		r.rest = data
	}
	n := copy(b, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
