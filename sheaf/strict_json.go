package sheaf

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// maxJSONDepth is more than any of our types needs; encoding/json alone allows 10,000.
const maxJSONDepth = 64

// DecodeStrict decodes one JSON value into v. Unlike encoding/json it rejects unknown keys, duplicate keys, invalid
// UTF-8, nesting beyond 64 levels and trailing data. Errors are Invalid and name the key.
func DecodeStrict(data []byte, v any) error {
	if !utf8.Valid(data) {
		return Invalid.New("the JSON is not valid UTF-8")
	}
	if err := checkKeys(data); err != nil {
		return err
	}
	dec := json.NewDecoder(bytes.NewReader(data))
	dec.DisallowUnknownFields()
	if err := dec.Decode(v); err != nil {
		return decodeError(err)
	}
	return nil
}

// checkKeys checks the keys of all objects in one pass over the tokens.
func checkKeys(data []byte) error {
	dec := json.NewDecoder(bytes.NewReader(data))
	dec.UseNumber()
	type level struct {
		keys map[string]bool // nil in an array
		next bool            // the next token is a key
	}
	var stack []level
	for {
		tok, err := dec.Token()
		if errors.Is(err, io.EOF) && len(stack) == 0 {
			return nil
		}
		if err != nil {
			return decodeError(err)
		}
		if top := len(stack) - 1; top >= 0 && stack[top].keys != nil && stack[top].next {
			if key, ok := tok.(string); ok {
				if stack[top].keys[key] {
					return Invalid.Errorf("key %q is given twice", key).WithField(key).WithHint("give it once")
				}
				stack[top].keys[key], stack[top].next = true, false
				continue
			}
		}
		switch tok {
		case json.Delim('{'):
			stack = append(stack, level{keys: map[string]bool{}, next: true})
		case json.Delim('['):
			stack = append(stack, level{})
		case json.Delim('}'), json.Delim(']'):
			stack = stack[:len(stack)-1]
		}
		if len(stack) > maxJSONDepth {
			return Invalid.New("the JSON is nested too deeply").WithLimit(fmt.Sprint(maxJSONDepth))
		}
		if d, ok := tok.(json.Delim); !ok || d == '}' || d == ']' {
			if len(stack) == 0 {
				if _, err := dec.Token(); !errors.Is(err, io.EOF) {
					return Invalid.New("there is other data after the JSON value")
				}
				return nil
			}
			stack[len(stack)-1].next = true
		}
	}
}

func decodeError(err error) error {
	var domainErr *Error
	if errors.As(err, &domainErr) {
		return domainErr
	}
	var typeErr *json.UnmarshalTypeError
	if errors.As(err, &typeErr) {
		return Invalid.Errorf("%s: a %s is not allowed here", typeErr.Field, typeErr.Value).WithField(typeErr.Field).
			WithHint("give a " + typeErr.Type.String())
	}
	if key, ok := strings.CutPrefix(err.Error(), "json: unknown field "); ok {
		key = strings.Trim(key, `"`)
		return Invalid.Errorf("key %q is unknown", key).WithField(key)
	}
	return Invalid.New("malformed JSON").WithCause(err)
}
