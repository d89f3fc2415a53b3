package sheaf

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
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
	if err := checkTokens(data); err != nil {
		return err
	}
	dec := json.NewDecoder(bytes.NewReader(data))
	dec.DisallowUnknownFields()
	if err := dec.Decode(v); err != nil {
		return decodeError(err)
	}
	return nil
}

// checkTokens checks the keys, the depth and the end of a value in one pass. It leaves errors of syntax to the decoder.
func checkTokens(data []byte) error {
	dec := jsontext.NewDecoder(bytes.NewBuffer(data), jsontext.AllowInvalidUTF8(true)) // allows escapes of lone surrogates
	for {
		_, err := dec.ReadToken()
		syntax, _ := errors.AsType[*jsontext.SyntacticError](err)
		switch {
		case errors.Is(err, jsontext.ErrDuplicateName):
			key := syntax.JSONPointer.LastToken()
			return Invalid.Errorf("key %q is given twice", key).WithField(key).WithHint("give it once")
		case err != nil:
			return nil
		case dec.StackDepth() > maxJSONDepth:
			return Invalid.New("the JSON is nested too deeply").WithLimit(fmt.Sprint(maxJSONDepth))
		case dec.StackDepth() == 0:
			if _, err := dec.ReadToken(); !errors.Is(err, io.EOF) {
				return Invalid.New("there is other data after the JSON value")
			}
			return nil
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
