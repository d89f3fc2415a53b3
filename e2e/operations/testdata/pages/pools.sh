# A stand-in for Slurm with an empty queue.
printf '#!/bin/sh\ntouch /run/squeue-called\n' > /usr/local/bin/squeue
chmod +x /usr/local/bin/squeue
