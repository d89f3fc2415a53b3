# A stand-in for ssh to a login node. e2e/pools runs such a command with a real sshd and Slurm.
printf '#!/bin/sh\n[ "$1" = -G ] || { cd; exec sh; }\n' > /usr/local/sbin/ssh
