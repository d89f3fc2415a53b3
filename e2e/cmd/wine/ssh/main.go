// Ssh stands in for OpenSSH under Wine, which cannot connect its pipes to a program of Linux. It runs its last argument at SSH_ADDRESS,
// with the key and the host's key in the directory SSH_KEYS.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/crypto/ssh"
)

func main() {
	if os.Args[1] == "-G" { // it has no configuration
		return
	}
	err := run(os.Args[len(os.Args)-1])
	if e, ok := errors.AsType[*ssh.ExitError](err); ok {
		os.Exit(e.ExitStatus())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(255)
	}
}

func readKey(name string) (ssh.Signer, error) {
	data, err := os.ReadFile(filepath.Join(os.Getenv("SSH_KEYS"), name))
	if err != nil {
		return nil, err
	}
	return ssh.ParsePrivateKey(data)
}

func run(command string) error {
	key, err := readKey("key")
	hostKey, hostErr := readKey("host_key")
	if err := errors.Join(err, hostErr); err != nil {
		return err
	}
	client, err := ssh.Dial("tcp", os.Getenv("SSH_ADDRESS"), &ssh.ClientConfig{User: "tester", Auth: []ssh.AuthMethod{ssh.PublicKeys(key)},
		HostKeyCallback: ssh.FixedHostKey(hostKey.PublicKey())})
	if err != nil {
		return err
	}
	session, err := client.NewSession()
	if err != nil {
		return err
	}
	stdin, err := session.StdinPipe()
	if err != nil {
		return err
	}
	go func() {
		_, _ = io.Copy(stdin, os.Stdin) // the session reports a break
		_ = stdin.Close()
	}()
	session.Stdout, session.Stderr = os.Stdout, os.Stderr
	return session.Run(command)
}
