// Package ssh tests `agent run -on ssh:…` and the ssh launcher, as a user without root and with real SSH servers.
package ssh
