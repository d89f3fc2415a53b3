package jobspec

import (
	"fmt"
	"math/big"
	"strings"
	"time"

	"github.com/zclconf/go-cty/cty"

	"github.com/sheaf-run/agent/sheaf"
)

// durationArg reads a duration in Go's notation.
func (b *block) durationArg(name string, dst *sheaf.Duration) {
	v, ok := b.value(name)
	if !ok {
		return
	}
	if v.Type() != cty.String {
		b.reportArg(name, fmt.Sprintf("%s is %s, a duration needs quotes and a unit", name, formatValue(v)), "",
			name+` = "90s", or "10m", or "2h"`)
		return
	}
	d, err := parseDuration(name, v.AsString())
	if err != nil {
		err.Field = b.field(name)
		b.report(b.positions[err.Field], err)
		return
	}
	*dst = d
}

// parseDuration parses Go's notation. For other common notations it returns a hint.
func parseDuration(name, s string) (sheaf.Duration, *sheaf.Error) {
	d, err := time.ParseDuration(s)
	if err == nil {
		return sheaf.Duration(d), nil
	}
	p := sheaf.Invalid.Errorf("%s is %s, which is not a duration", name, quoted(s)).
		WithHint(`write a number and a unit, as in "90s", "10m" or "2h"`)
	t := strings.ToLower(strings.TrimSpace(s))
	switch digits := strings.TrimLeft(t, "0123456789. "); {
	case t != "" && digits == "":
		p.Msg = fmt.Sprintf("%s is %s, which has no unit", name, quoted(s))
		p.Hint = fmt.Sprintf("write \"%ss\" for seconds, \"%sm\" for minutes or \"%sh\" for hours", t, t, t)
	case t != digits && (strings.HasPrefix(digits, "d") || strings.HasPrefix(digits, "w") || strings.HasPrefix(digits, "y") ||
		strings.HasPrefix(digits, "mo")):
		p.Limit = formatDuration(MaxTimeout)
		p.Hint = `the units are h, m, s and ms; a day is "24h"`
	}
	return 0, p
}

// formatDuration returns d in Go's notation, without minutes and seconds that are 0.
func formatDuration(d time.Duration) string {
	s := strings.Replace(d.String(), "m0s", "m", 1)
	if strings.HasSuffix(s, "h0m") {
		return strings.TrimSuffix(s, "0m")
	}
	return s
}

// sizeArg reads a size with a unit, or a number in the unit bare.
func (b *block) sizeArg(name string, defaultUnit sheaf.Size, dst *sheaf.Size) {
	v, ok := b.value(name)
	if !ok {
		return
	}
	if v.Type() == cty.String {
		s, err := parseSize(name, b.field(name), v.AsString(), defaultUnit)
		if err != nil {
			b.report(b.positions[err.Field], err)
			return
		}
		*dst = s
		return
	}
	f, limit := asNumber(v), sizeRangeFor(b.field(name)).String()
	if f == nil {
		b.reportArg(name, fmt.Sprintf("%s is %s, not a size", name, formatValue(v)), limit,
			`write it with its unit, as in "512MiB" or "1GB"`)
		return
	}
	bytes := new(big.Float).Mul(f, big.NewFloat(float64(defaultUnit)))
	n, accuracy := bytes.Int64()
	switch {
	case f.Sign() < 0:
		b.reportArg(name, fmt.Sprintf("%s is %s, which is negative", name, formatValue(v)), limit, `write a size, as in "512MiB"`)
	case !bytes.IsInt():
		b.reportArg(name, fmt.Sprintf("%s is %s, not a whole number of bytes", name, formatValue(v)), limit,
			`write it with its unit, as in "512MiB"`)
	case accuracy != big.Exact:
		b.reportArg(name, fmt.Sprintf("%s is %s%s", name, formatValue(v), strings.TrimPrefix(defaultUnit.String(), "1")), limit,
			"write a smaller size")
	default:
		*dst = sheaf.Size(n)
	}
}

// parseSize parses a size with its unit. bare is the unit of a number without one; 0 rejects such a number.
func parseSize(name, path, s string, defaultUnit sheaf.Size) (sheaf.Size, *sheaf.Error) {
	v, err := sheaf.ParseSize(s)
	if err == nil {
		return v, nil
	}
	p := withField(path, err)
	p.Msg, p.Limit = name+": "+p.Msg, sizeRangeFor(path).String()
	if t := strings.TrimSpace(s); t != "" && strings.Trim(t, "0123456789.") == "" && defaultUnit > 0 {
		p.Hint = fmt.Sprintf(`write "%sMiB", or the bare number %s for %s`,
			t, t, map[bool]string{true: "MiB", false: "bytes"}[defaultUnit > 1])
	} else if p.Hint == "" {
		p.Hint = `write a size, as in "512MiB" or "1GB"`
	}
	return 0, p
}
