package drivers

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"unicode/utf8"

	"github.com/sheaf-run/agent/sheaf"
)

// DecodeConfig reads a task's config into a struct. Unknown arguments and
// type mismatches are errors of class sheaf.Invalid that name driver and argument.
// Bytes of a string that are not UTF-8 stay as they are.
func DecodeConfig(driver string, config []byte, into any) error {
	if len(bytes.TrimSpace(config)) == 0 {
		config = []byte("{}")
	}
	var first rune
	if !utf8.Valid(config) {
		if escaped, r, ok := escapeInvalidUTF8(config); ok {
			config, first = escaped, r
		}
	}
	d := json.NewDecoder(bytes.NewReader(config))
	d.DisallowUnknownFields()
	err := d.Decode(into)
	if err == nil {
		if first != 0 {
			restoreBytes(reflect.ValueOf(into), first)
		}
		return nil
	}
	field := "config"
	if t, ok := errors.AsType[*json.UnmarshalTypeError](err); ok && t.Field != "" {
		field += "." + t.Field
	}
	return sheaf.Invalid.Errorf("config of driver %q cannot be read", driver).WithCause(err).WithField(field).
		WithHint("see the driver's arguments in the jobspec reference")
}
