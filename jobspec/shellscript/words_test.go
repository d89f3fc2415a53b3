package shellscript

import (
	"slices"
	"strings"
	"testing"
)

func TestWords(t *testing.T) {
	for i, want := range [][]string{
		{"cd", "/a b", "awk", "-f/c d", "--x", "/y:z", "2", ">", ">", "/l"},
		{"cd", "/a", "b", "awk", `-f/c\`, "d", "--x", "/y", "z", "2", ">", ">", "/l"},
	} {
		got := Readings[i].Words(`cd "/a b" && awk -f/c\ d --x=/y:z 2>>'/l'`)
		for j, word := range got {
			got[j] = Unquote(word)
		}
		if !slices.Equal(got, want) {
			t.Errorf("reading %d: got %q, want %q", i, got, want)
		}
	}
}

// FuzzWords: each word is a part of the text, and none is empty.
func FuzzWords(f *testing.F) {
	f.Add(`cd "/a b" && ./tool --x=/y 2>>'/l'`)
	f.Fuzz(func(t *testing.T, text string) {
		for _, reading := range Readings {
			for _, word := range reading.Words(text) {
				if word == "" || !strings.Contains(text, word) || len(Unquote(word)) > len(word) {
					t.Errorf("got the word %q, want a part of %q", word, text)
				}
			}
		}
	})
}
