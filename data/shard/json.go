package shard

import (
	"encoding/base64"
	"encoding/json"
	"strconv"
	"unicode/utf8"

	"github.com/sheaf-run/agent/sheaf"
)

// AppendJSON appends a shard as previews print it, without a newline: index, key, bytes and atoms. Names that are not
// UTF-8 become path_b64.
func AppendJSON(dst []byte, s *sheaf.Shard) []byte {
	dst = append(appendHead(dst, s.Index, s.Key, s.Bytes()), `,"atoms":[`...)
	first := true
	for _, d := range s.Data {
		for i := range d.Atoms {
			a := &d.Atoms[i]
			if !first {
				dst = append(dst, ',')
			}
			first = false
			dst = appendAtom(dst, a.Path, a.Size, a.Dir, a.Input)
		}
	}
	return append(dst, `]}`...)
}

// AppendBrief appends the same line with only the first and last atom, and with the number of atoms as count.
func AppendBrief(dst []byte, v *View) []byte {
	dst = appendHead(dst, v.Index, v.Key, v.Bytes)
	dst = strconv.AppendInt(append(dst, `,"count":`...), int64(len(v.Atoms)), 10)
	dst = append(dst, `,"atoms":[`...)
	if n := len(v.Atoms); n > 0 {
		a := &v.Atoms[0]
		dst = appendAtom(dst, a.Path, a.Size, a.Dir, a.Input)
		if n > 1 {
			a = &v.Atoms[n-1]
			dst = appendAtom(append(dst, ','), a.Path, a.Size, a.Dir, a.Input)
		}
	}
	return append(dst, `]}`...)
}

func appendHead(dst []byte, index int, key string, bytes int64) []byte {
	dst = strconv.AppendInt(append(dst, `{"index":`...), int64(index), 10)
	dst = appendField(append(dst, ','), "key", key)
	return strconv.AppendInt(append(dst, `,"bytes":`...), bytes, 10)
}

func appendAtom(dst []byte, path string, size int64, dir bool, input string) []byte {
	dst = appendField(append(dst, '{'), "path", path)
	dst = strconv.AppendInt(append(dst, `,"size":`...), size, 10)
	dst = strconv.AppendBool(append(dst, `,"dir":`...), dir)
	return append(appendField(append(dst, ','), "input", input), '}')
}

// AppendShardFile appends the lines of a task's shard file: one for each datum, with its key and the path, size,
// digest and input of its atoms.
func AppendShardFile(dst []byte, s *sheaf.Shard) []byte {
	for _, d := range s.Data {
		dst = appendField(append(dst, '{'), "key", d.Key)
		dst = append(dst, `,"atoms":[`...)
		for i := range d.Atoms {
			a := &d.Atoms[i]
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = appendField(append(dst, '{'), "path", a.Path)
			dst = strconv.AppendInt(append(dst, `,"size":`...), a.Size, 10)
			dst = strconv.AppendBool(append(dst, `,"dir":`...), a.Dir)
			dst = appendField(append(dst, ','), "digest", a.Identity)
			dst = appendField(append(dst, ','), "input", a.Input)
			dst = append(dst, '}')
		}
		dst = append(dst, "]}\n"...)
	}
	return dst
}

// appendField appends a member. If its value is not UTF-8, it is appended as name_b64.
func appendField(dst []byte, name, value string) []byte {
	dst = append(append(dst, '"'), name...)
	if !utf8.ValidString(value) {
		dst = base64.StdEncoding.AppendEncode(append(dst, `_b64":"`...), []byte(value))
		return append(dst, '"')
	}
	dst = append(dst, `":`...)
	for i := range len(value) {
		if c := value[i]; c < ' ' || c == '"' || c == '\\' || c >= 0x7f {
			quoted, err := json.Marshal(value)
			if err != nil {
				panic("shard: a string has no JSON form: " + err.Error())
			}
			return append(dst, quoted...)
		}
	}
	return append(append(append(dst, '"'), value...), '"')
}
