package api

import (
	"bytes"
	"crypto/rand"
	"encoding/json"

	"github.com/sheaf-run/agent/sheaf"
)

// encodeBody returns the JSON of a request in parts. The packed rows of a job become its "values" without being copied.
func encodeBody(body any) ([][]byte, error) {
	var packed [][]byte
	var marker string // takes the place of the rows
	mark := func(job *sheaf.Job) {
		if job.Split == nil || job.Split.Rows == nil || len(job.Split.Rows.Packed) == 0 {
			return
		}
		split, table := *job.Split, *job.Split.Rows
		clearDialect(&split)
		packed, marker = table.Packed, rand.Text()
		table.Values, table.Count = [][]string{{marker}}, 0
		split.Rows, job.Split = &table, &split
	}
	switch req := body.(type) {
	case SubmitRequest:
		mark(&req.Job)
		body = req
	case PreviewRequest:
		mark(&req.Job)
		body = req
	}
	b, err := json.Marshal(body)
	if err != nil || packed == nil {
		return [][]byte{b}, err
	}
	before, after, _ := bytes.Cut(b, []byte(`["`+marker+`"]`))
	parts := [][]byte{before, packed[0]}
	for _, block := range packed[1:] {
		parts = append(parts, []byte(","), block)
	}
	return append(parts, after), nil
}

// clearDialect removes the settings with which packed rows were read. Servers do not need them, and earlier ones reject them.
func clearDialect(s *sheaf.Split) {
	if len(s.Rows.Packed) > 0 {
		s.Separator, s.Quotes = "", ""
	}
}

// JSON returns the body of the request. Unlike encoding/json, it includes rows that were read from a file.
func (r SubmitRequest) JSON() ([]byte, error) {
	parts, err := encodeBody(r)
	return bytes.Join(parts, nil), err
}
