// Panics panics if it has an argument.
package main

import "os"

func main() {
	if len(os.Args) > 1 {
		panic(os.Args[1])
	}
}
