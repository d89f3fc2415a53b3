package drivers

import (
	"bytes"
	"reflect"
	"strings"
	"unicode/utf8"
)

// The strings of a config may have bytes that are not UTF-8, such as the name of a file. They appear unescaped in its JSON, and
// encoding/json would replace them. So each is decoded as a character from a private-use plane of Unicode, and then put back.

const (
	firstPrivate = 0xf0000
	lastPrivate  = 0x10ffff
	byteRange    = 256
)

// escapeInvalidUTF8 returns a config with characters for the bytes that are not UTF-8, and the first of these characters. The
// config contains none of them. ok is false if it has characters of each range.
func escapeInvalidUTF8(config []byte) (escaped []byte, first rune, ok bool) {
	used := map[rune]bool{}
	for _, r := range string(config) {
		if r >= firstPrivate {
			used[r/byteRange] = true
		}
	}
	for first = firstPrivate; used[first/byteRange]; first += byteRange {
		if first+2*byteRange > lastPrivate {
			return nil, 0, false
		}
	}
	var b bytes.Buffer
	for len(config) > 0 {
		r, n := utf8.DecodeRune(config)
		if r == utf8.RuneError && n == 1 {
			b.WriteRune(first + rune(config[0]))
		} else {
			b.Write(config[:n])
		}
		config = config[n:]
	}
	return b.Bytes(), first, true
}

// restoreBytes replaces the characters from first on by their bytes, in all strings of v.
func restoreBytes(v reflect.Value, first rune) {
	switch v.Kind() {
	case reflect.String:
		if v.CanSet() {
			v.SetString(restoreString(v.String(), first))
		}
	case reflect.Pointer:
		if !v.IsNil() {
			restoreBytes(v.Elem(), first)
		}
	case reflect.Interface:
		if !v.IsNil() {
			x := reflect.New(v.Elem().Type()).Elem()
			x.Set(v.Elem())
			restoreBytes(x, first)
			v.Set(x)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				restoreBytes(v.Field(i), first)
			}
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			restoreBytes(v.Index(i), first)
		}
	case reflect.Map:
		for _, key := range v.MapKeys() {
			k, x := reflect.New(key.Type()).Elem(), reflect.New(v.Type().Elem()).Elem()
			k.Set(key)
			x.Set(v.MapIndex(key))
			restoreBytes(k, first)
			restoreBytes(x, first)
			v.SetMapIndex(key, reflect.Value{})
			v.SetMapIndex(k, x)
		}
	}
}

func restoreString(s string, first rune) string {
	if !strings.ContainsFunc(s, func(r rune) bool { return r >= first && r < first+byteRange }) {
		return s
	}
	var b strings.Builder
	for _, r := range s {
		if r >= first && r < first+byteRange {
			b.WriteByte(byte(r - first))
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}
