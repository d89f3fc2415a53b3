package supervisor

import (
	"encoding/json"
	"slices"
	"unicode/utf8"
)

// rawStrings are arguments or variables. If one is not UTF-8, such as the name of a file, its JSON is an object with the
// bytes of all.
type rawStrings []string

type rawStringsJSON struct {
	Bytes [][]byte `json:"bytes"`
}

// MarshalJSON implements [json.Marshaler].
func (t rawStrings) MarshalJSON() ([]byte, error) {
	if !slices.ContainsFunc(t, func(s string) bool { return !utf8.ValidString(s) }) {
		return json.Marshal([]string(t))
	}
	var b rawStringsJSON
	for _, s := range t {
		b.Bytes = append(b.Bytes, []byte(s))
	}
	return json.Marshal(b)
}

// UnmarshalJSON implements [json.Unmarshaler].
func (t *rawStrings) UnmarshalJSON(data []byte) error {
	if len(data) == 0 || data[0] != '{' {
		return json.Unmarshal(data, (*[]string)(t))
	}
	var b rawStringsJSON
	if err := json.Unmarshal(data, &b); err != nil {
		return err
	}
	*t = nil
	for _, s := range b.Bytes {
		*t = append(*t, string(s))
	}
	return nil
}
