package sheaf

import (
	"bytes"
	"encoding/json"
)

// For a few settings, a stated false or 0 differs from none. Each has a second field for that, and its JSON has the value itself.

// marshalWithZeros encodes a struct, and adds the members that are not "".
func marshalWithZeros(value any, zeros ...string) ([]byte, error) {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false) // the caller's encoder decides
	if err := encoder.Encode(value); err != nil {
		return nil, err
	}
	encoded := bytes.TrimSuffix(b.Bytes(), []byte("}\n"))
	for _, member := range zeros {
		if member != "" && len(encoded) > len("{") {
			encoded = append(encoded, ',')
		}
		encoded = append(encoded, member...)
	}
	return append(encoded, '}'), nil
}

func memberIf(isStated bool, member string) string {
	if isStated {
		return member
	}
	return ""
}

// setStated stores a decoded value, which is nil if the JSON lacks it.
func setStated[T comparable](decoded, value *T, isZero *bool) {
	if decoded != nil {
		var zero T
		*value, *isZero = *decoded, *decoded == zero
	}
}

// MarshalJSON implements [json.Marshaler].
func (in Input) MarshalJSON() ([]byte, error) {
	type plain Input
	return marshalWithZeros(plain(in), memberIf(in.NotLatest && !in.Latest, `"latest":false`))
}

// UnmarshalJSON implements [json.Unmarshaler].
func (in *Input) UnmarshalJSON(data []byte) error {
	type plain Input
	decoded := struct {
		*plain
		Latest *bool `json:"latest"`
	}{plain: (*plain)(in)}
	err := json.Unmarshal(data, &decoded)
	setStated(decoded.Latest, &in.Latest, &in.NotLatest)
	return err
}

// MarshalJSON implements [json.Marshaler].
func (o Output) MarshalJSON() ([]byte, error) {
	type plain Output
	return marshalWithZeros(plain(o), memberIf(o.NoHeader && o.Header == 0, `"header":0`),
		memberIf(o.NeedsFiles && !o.AllowEmpty, `"allow_empty":false`))
}

// UnmarshalJSON implements [json.Unmarshaler].
func (o *Output) UnmarshalJSON(data []byte) error {
	type plain Output
	decoded := struct {
		*plain
		Header     *int  `json:"header"`
		AllowEmpty *bool `json:"allow_empty"`
	}{plain: (*plain)(o)}
	err := json.Unmarshal(data, &decoded)
	setStated(decoded.AllowEmpty, &o.AllowEmpty, &o.NeedsFiles)
	setStated(decoded.Header, &o.Header, &o.NoHeader)
	return err
}

// MarshalJSON implements [json.Marshaler].
func (s Split) MarshalJSON() ([]byte, error) {
	type plain Split
	return marshalWithZeros(plain(s), memberIf(s.TakesHidden && !s.SkipHidden, `"skip_hidden":false`),
		memberIf(s.NoHeader && s.Header == 0, `"header":0`))
}

// UnmarshalJSON implements [json.Unmarshaler].
func (s *Split) UnmarshalJSON(data []byte) error {
	type plain Split
	decoded := struct {
		*plain
		SkipHidden *bool `json:"skip_hidden"`
		Header     *int  `json:"header"`
	}{plain: (*plain)(s)}
	err := json.Unmarshal(data, &decoded)
	setStated(decoded.SkipHidden, &s.SkipHidden, &s.TakesHidden)
	setStated(decoded.Header, &s.Header, &s.NoHeader)
	return err
}

// MarshalJSON implements [json.Marshaler].
func (t Task) MarshalJSON() ([]byte, error) {
	type plain Task
	return marshalWithZeros(plain(t), memberIf(t.KillsBackground && !t.AwaitBackground, `"await_background":false`))
}

// UnmarshalJSON implements [json.Unmarshaler].
func (t *Task) UnmarshalJSON(data []byte) error {
	type plain Task
	decoded := struct {
		*plain
		AwaitBackground *bool `json:"await_background"`
	}{plain: (*plain)(t)}
	err := json.Unmarshal(data, &decoded)
	setStated(decoded.AwaitBackground, &t.AwaitBackground, &t.KillsBackground)
	return err
}

// StatedZeros returns the fields of the job that stand for a stated false or 0.
func (j *Job) StatedZeros() (fields []*bool) {
	for i := range j.Inputs {
		fields = append(fields, &j.Inputs[i].NotLatest)
	}
	outputs := [][]Output{j.Outputs}
	if j.Reduce != nil {
		outputs = append(outputs, j.Reduce.Outputs)
	}
	for _, list := range outputs {
		for i := range list {
			fields = append(fields, &list[i].NoHeader)
		}
	}
	if s := j.Split; s != nil {
		fields = append(fields, &s.TakesHidden, &s.NoHeader)
	}
	for _, t := range j.Tasks() {
		fields = append(fields, &t.KillsBackground)
	}
	return fields
}
