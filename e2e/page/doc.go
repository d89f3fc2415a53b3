// Package page tests how users watch a cluster: the web page in a browser, signing in, `agent top`, and metrics with their alerts.
package page
