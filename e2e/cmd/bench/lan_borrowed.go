package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
)

// startPool starts a server that is also the holder, and the nodes as transient clients.
func (l *lan) startPool(ctx context.Context) error {
	err := l.startAgent(ctx, serverHost, harness.ServerBlock()+l.clientBlock(""))
	if err == nil {
		_, err = measureCommand(l.command(ctx, userHost, fmt.Sprintf("umask 077; $agent pool token spot > %s/token", l.dir)))
	}
	for host := firstNode; err == nil && host < len(l.hosts); host++ {
		_, err = l.startDaemon(context.WithoutCancel(ctx), host,
			fmt.Sprintf("echo '%s' > node.hcl; exec $agent pool join -token-file %s/token -config node.hcl",
				l.clientBlock(`"exec"`), l.dir))
	}
	if err != nil {
		return err
	}
	return l.awaitNodes(ctx, l.nodes+1)
}

// sshSetup writes the user's key and settings. It gets the LAN's directory.
const sshSetup = `cd $1; ssh-keygen -q -t ed25519 -N '' -f key
printf '%s\n' "IdentityFile $1/key" 'StrictHostKeyChecking no' "UserKnownHostsFile $1/known" 'LogLevel error' > ssh.conf
printf '#!/bin/sh\nexec /usr/bin/ssh -F %s/ssh.conf "$@"\n' $1 > bin/ssh; chmod +x bin/ssh
sed "/^nobody:/c nobody:*:65534:65534::$1:/bin/sh" /etc/passwd > passwd`

// sshServer runs sshd with a login for the user. It gets the LAN's directory, and the user's variables.
const sshServer = `mount --bind $1/passwd /etc/passwd; mount -t tmpfs -o mode=755 tmpfs /run; mkdir /run/sshd
exec /usr/sbin/sshd -D -e -f /dev/null -h $1/key -o "AuthorizedKeysFile $1/key.pub" -o 'StrictModes no' -o "SetEnv $2"`

// startSSH starts sshd on each node, and sends the program. The hosts share a home.
func (l *lan) startSSH(ctx context.Context) error {
	if _, err := measureCommand(l.command(ctx, userHost, "set -- "+l.dir+"; "+sshSetup)); err != nil {
		return err
	}
	for host := firstNode; host < len(l.hosts); host++ {
		env := append(s3test.Env("http://"+bucketAddress()), "HOME="+l.home(firstNode), "TMPDIR="+l.disk(host)+"/tmp")
		p, err := harness.StartProcess(l.enter(ctx, host, "unshare", "-m", "sh", "-ec", sshServer, "sh", l.dir, strings.Join(env, " ")),
			l.home(host)+".log")
		if err != nil {
			return err
		}
		l.daemons = append(l.daemons, p)
	}
	script := fmt.Sprintf("for host in %s; do timeout 60 sh -c \"until ssh $host true; do sleep 0.1; done\"; done; "+
		"$agent run -on ssh:%s -- true",
		strings.Join(l.nodeAddresses(), " "), hostAddress(firstNode))
	_, err := measureCommand(l.command(ctx, userHost, script))
	return err
}

func (l *lan) nodeAddresses() (list []string) {
	for host := firstNode; host < len(l.hosts); host++ {
		list = append(list, hostAddress(host))
	}
	return list
}

// onSSH returns the flags that run a command on all nodes.
func (l *lan) onSSH() string {
	return fmt.Sprintf("-on ssh:%s -j %d", strings.Join(l.nodeAddresses(), ","), nodeSlots*l.nodes)
}
