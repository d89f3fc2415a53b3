package sheaf

import (
	"encoding/json"
	"time"
)

// Duration is a time.Duration with Go's notation in JSON, such as "1m30s".
type Duration time.Duration

// String returns Go's notation.
func (d Duration) String() string { return time.Duration(d).String() }

// MarshalJSON writes Go's notation.
func (d Duration) MarshalJSON() ([]byte, error) { return json.Marshal(d.String()) }

// UnmarshalJSON reads Go's notation. It rejects a bare number, because its unit is ambiguous.
func (d *Duration) UnmarshalJSON(b []byte) error {
	var s string
	if err := json.Unmarshal(b, &s); err != nil {
		return Invalid.Errorf("duration %s has no unit", b).WithHint(`write it with its unit, as in "10m"`)
	}
	v, err := time.ParseDuration(s)
	if err != nil {
		return Invalid.Errorf("invalid duration %q", s).WithHint(`write a number and a unit, as in "90s" or "10m"`)
	}
	*d = Duration(v)
	return nil
}
