package jobspec

import (
	"fmt"
	"reflect"
	"strings"
	"unicode/utf8"

	"github.com/sheaf-run/agent/sheaf"
)

// encoding checks that all strings below v are UTF-8. The JSON form of a job would replace other bytes with U+FFFD.
func (c *checker) encoding(path string, v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		if s := v.String(); !utf8.ValidString(s) {
			path = strings.TrimPrefix(path, ".")
			c.fail(path, fmt.Sprintf("%s is not valid UTF-8: %q", path, s[:min(len(s), sourceColumns)]), "",
				"convert it to UTF-8; a file with such a name can be an input, and -each passes its name unchanged")
		}
	case reflect.Pointer, reflect.Interface:
		c.encoding(path, v.Elem())
	case reflect.Struct:
		for i := range v.NumField() {
			if name, _, _ := strings.Cut(v.Type().Field(i).Tag.Get("json"), ","); name != "" {
				c.encoding(path+"."+name, v.Field(i))
			} else if v.Type().Field(i).Anonymous {
				c.encoding(path, v.Field(i))
			}
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return
		}
		for i := range v.Len() {
			c.encoding(fmt.Sprintf("%s[%d]", path, i), v.Index(i))
		}
	case reflect.Map:
		for it := v.MapRange(); it.Next(); {
			c.encoding(path, it.Key())
			c.encoding(path+"."+escapeControl(it.Key().String()), it.Value())
		}
	default:
	}
}

// withoutRows returns the job without its table, whose reader checks the encoding.
func withoutRows(job *sheaf.Job) *sheaf.Job {
	if job.Split == nil || job.Split.Rows == nil {
		return job
	}
	j, s := *job, *job.Split
	j.Split, s.Rows = &s, nil
	return &j
}
