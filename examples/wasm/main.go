// This program copies the files of one directory to another, in upper case. It is ordinary Go, built for WASI.
package main

import (
	"bytes"
	"log"
	"os"
	"path/filepath"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: task FROM TO")
	}
	from, to := os.Args[1], os.Args[2]
	files, err := os.ReadDir(from)
	if err != nil {
		log.Fatal(err)
	}
	for _, file := range files {
		text, err := os.ReadFile(filepath.Join(from, file.Name()))
		if err != nil {
			log.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(to, file.Name()), bytes.ToUpper(text), 0o644); err != nil {
			log.Fatal(err)
		}
	}
}
