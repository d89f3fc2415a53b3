// Package inputs tests how inputs from directories, buckets, web servers and IPFS are split and reach their tasks.
package inputs
