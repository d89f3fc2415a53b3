// Compress formats the lines of a log and compresses them, if its argument is "compress".
package main

import (
	"compress/gzip"
	"fmt"
	"io"
	"os"
)

func main() {
	if os.Args[1] != "compress" {
		return
	}
	w := gzip.NewWriter(io.Discard)
	for i := range 600_000 {
		fmt.Fprintf(w, "request %d took %d ms\n", i, i*i%1009)
	}
}
