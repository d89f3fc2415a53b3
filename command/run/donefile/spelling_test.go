package donefile

import (
	"strings"
	"testing"
)

func TestSpellings(t *testing.T) {
	for _, tt := range []struct {
		before, after string
		isSame        bool
	}{
		{"10.50", "10.5", true}, {"20.00", "20", true}, {"007", "7", true}, {"+4917012345", "4917012345", true}, {"10.50", "10,5", true},
		{"1000", "1,000.00", true}, {"0.5", "50%", true}, {"1e3", "1000", true}, {"1234567890123456", "1.23457E+15", true},
		{"123456789012345678", "123456789012345000", true}, {"2026-03-04", "3/4/2026", true}, {"2026-03-04", "04/03/26", true},
		{"2026-03-04", "04.03.2026", true}, {"2026-03-04", "4-Mar-26", true}, {"2026-03-04", "March 4, 2026", true},
		{"2026-03-04T14:05:09", "3/4/2026 14:05", true}, {"2026-03-04 14:05:00", "3/4/2026 2:05 PM", true}, {"09:30:00", "9:30", true},
		{"true", "TRUE", true}, {"1.234,50", "1234,5", true}, {"2026-03", "Mar-26", true}, {"March 4 2026", "4-Mar-26", true},
		{"true", "FALSE", false}, {"2026-03", "2026-03-01", false},
		{"10.5", "10.6", false}, {"5", "-5", false}, {"1234567890123456", "1234567890123457", false}, {"2026-03-04", "2026-04-03", false},
		{"3/4/2026", "4/3/2026", false}, {"2026-03-04 14:05:09", "2026-03-04 14:05:10", false}, {"a1", "a01", false},
		{"1.2.3", "1.2.03", false},
	} {
		isSame := false
		for _, c := range conventions {
			after, isRounded := c.normalize(tt.after)
			before, _ := c.normalize(tt.before)
			isSame = isSame || before == after && (isRounded || !c.rounds)
		}
		if isSame != tt.isSame {
			t.Errorf("%q and %q: got the same value: %v, want %v", tt.before, tt.after, isSame, tt.isSame)
		}
	}
}

// FuzzNormalize: text without a digit is never a number or a date.
func FuzzNormalize(f *testing.F) {
	for _, seed := range []string{"1,000.00%", "1.23457E+15", "123456789012345000", "3/4/2026 2:05 PM", "9:30", "fish"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value string) {
		for _, c := range conventions {
			if got, _ := c.normalize(value); !strings.EqualFold(got, value) && !strings.ContainsAny(value, "0123456789") {
				t.Errorf("%q: got %q, want it unchanged", value, got)
			}
		}
	})
}
