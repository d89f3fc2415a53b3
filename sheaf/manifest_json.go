package sheaf

import (
	"encoding/base64"
	"encoding/json"
	"strconv"
	"time"
	"unicode/utf8"
)

// File names are bytes. In JSON, a name that is valid UTF-8 is a plain string under "path" (or "link"). Any other name
// is in base64 under "path_b64" ("link_b64"). The same holds for the header of a file.

// MarshalJSON writes the form described at [File.AppendJSON].
func (f File) MarshalJSON() ([]byte, error) { return f.AppendJSON(nil), nil }

// AppendJSON appends the canonical JSON form of f. It has a fixed order of keys and no spaces, so that equal manifests
// have equal bytes and equal digests.
func (f File) AppendJSON(b []byte) []byte {
	b = append(b, `{"output":`...)
	b = appendQuoted(b, f.Output)
	b = appendName(append(b, ','), "path", f.Path)
	b = append(b, `,"size":`...)
	b = strconv.AppendInt(b, f.Size, 10)
	b = append(b, `,"sha256":`...)
	b = appendQuoted(b, f.SHA256)
	b = append(b, `,"mode":`...)
	b = strconv.AppendUint(b, uint64(f.Mode), 10)
	if !f.Modified.IsZero() {
		b = append(f.Modified.UTC().AppendFormat(append(b, `,"modified":"`...), time.RFC3339Nano), '"')
	}
	if f.Link != "" {
		b = appendName(append(b, ','), "link", f.Link)
	}
	if f.Header != "" {
		b = appendName(append(b, ','), "header", f.Header)
	}
	if f.NoNewline {
		b = append(b, `,"no_newline":true`...)
	}
	if f.Object != nil {
		object, _ := json.Marshal(f.Object) // it has only strings and a bool
		b = append(append(b, `,"object":`...), object...)
	}
	for i, p := range f.Parts {
		if i == 0 {
			b = append(b, `,"parts":[`...)
		} else {
			b = append(b, ',')
		}
		b = p.AppendJSON(b)
	}
	if len(f.Parts) > 0 {
		b = append(b, ']')
	}
	return append(b, '}')
}

// UnmarshalJSON reads what MarshalJSON writes. It checks the syntax itself, so readers of long manifests call it directly.
func (f *File) UnmarshalJSON(b []byte) error {
	if scanned, ok := scanFile(b); ok {
		*f = scanned
		return nil
	}
	return f.decodeJSON(b)
}

func (f *File) decodeJSON(b []byte) error {
	type plain File
	var v struct {
		plain
		PathB64   []byte `json:"path_b64"`
		LinkB64   []byte `json:"link_b64"`
		HeaderB64 []byte `json:"header_b64"`
	}
	if err := json.Unmarshal(b, &v); err != nil {
		return err
	}
	*f = File(v.plain)
	f.Path, f.Link, f.Header = decodeName(f.Path, v.PathB64), decodeName(f.Link, v.LinkB64), decodeName(f.Header, v.HeaderB64)
	return nil
}

// MarshalJSON writes the form described at [Part.AppendJSON].
func (p Part) MarshalJSON() ([]byte, error) { return p.AppendJSON(nil), nil }

// AppendJSON appends the canonical JSON form of p.
func (p Part) AppendJSON(b []byte) []byte {
	b = append(b, `{"partition":`...)
	b = strconv.AppendInt(b, int64(p.Partition), 10)
	b = append(b, `,"attempt":`...)
	b = strconv.AppendUint(b, uint64(p.Attempt), 10)
	if p.Node != "" {
		b = append(b, `,"node":`...)
		b = appendQuoted(b, string(p.Node))
	}
	if p.Path != "" {
		b = appendName(append(b, ','), "path", p.Path)
	}
	b = append(b, `,"size":`...)
	b = strconv.AppendInt(b, p.Size, 10)
	b = append(b, `,"sha256":`...)
	b = appendQuoted(b, p.SHA256)
	if p.Offset > 0 {
		b = strconv.AppendInt(append(b, `,"offset":`...), p.Offset, 10)
	}
	if p.Newline {
		b = append(b, `,"newline":true`...)
	}
	return append(b, '}')
}

// UnmarshalJSON reads what MarshalJSON writes.
func (p *Part) UnmarshalJSON(b []byte) error {
	type plain Part
	var v struct {
		plain
		PathB64 []byte `json:"path_b64"`
	}
	if err := json.Unmarshal(b, &v); err != nil {
		return err
	}
	*p = Part(v.plain)
	p.Path = decodeName(p.Path, v.PathB64)
	return nil
}

// decodeName returns the plain name or, if there is none, the decoded base64 name.
func decodeName(plain string, b64 []byte) string {
	if b64 != nil {
		return string(b64)
	}
	return plain
}

func appendName(b []byte, key, name string) []byte {
	b = append(b, '"')
	b = append(b, key...)
	if utf8.ValidString(name) {
		b = append(b, `":`...)
		return appendQuoted(b, name)
	}
	b = append(b, `_b64":"`...)
	b = base64.StdEncoding.AppendEncode(b, []byte(name))
	return append(b, '"')
}

// appendQuoted appends s as a JSON string. Bytes that are not valid UTF-8 become U+FFFD.
func appendQuoted(b []byte, s string) []byte {
	const hex = "0123456789abcdef"
	b = append(b, '"')
	start := 0
	for i := 0; i < len(s); {
		c := s[i]
		if c >= utf8.RuneSelf {
			r, n := utf8.DecodeRuneInString(s[i:])
			if r == utf8.RuneError && n == 1 {
				b = append(append(b, s[start:i]...), "\ufffd"...)
				start = i + 1
			}
			i += n
			continue
		}
		if c >= ' ' && c != '"' && c != '\\' && c != 0x7f {
			i++
			continue
		}
		b = append(b, s[start:i]...)
		if c == '"' || c == '\\' {
			b = append(b, '\\', c)
		} else {
			b = append(b, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
		}
		i++
		start = i
	}
	return append(append(b, s[start:]...), '"')
}
