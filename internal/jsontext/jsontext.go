// Package jsontext writes JSON strings whose bytes need not be UTF-8, such as the names of files. Package json would replace those.
package jsontext

// Append appends s as the content of a JSON string. It escapes only what JSON requires.
func Append[T string | []byte](b []byte, s T) []byte {
	const hexDigits = "0123456789abcdef"
	from := 0
	for i := range len(s) {
		c := s[i]
		if c >= ' ' && c != '"' && c != '\\' {
			continue
		}
		b, from = append(b, s[from:i]...), i+1
		switch c {
		case '"', '\\':
			b = append(b, '\\', c)
		case '\n':
			b = append(b, `\n`...)
		case '\r':
			b = append(b, `\r`...)
		case '\t':
			b = append(b, `\t`...)
		default:
			b = append(b, '\\', 'u', '0', '0', hexDigits[c>>4], hexDigits[c&15])
		}
	}
	return append(b, s[from:]...)
}
