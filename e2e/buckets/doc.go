// Package buckets tests `agent run` with items and -o in a real S3 service.
package buckets
