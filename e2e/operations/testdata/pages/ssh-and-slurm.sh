# This machine is also the login node, with a real Slurm. Only ssh is a stand-in: e2e/pools runs such a command with a real sshd.
printf '#!/bin/sh\n[ "$1" = -G ] || { cd; exec sh; }\n' > /usr/local/sbin/ssh
mkdir -p /etc/slurm /run/slurm/state
cat > /etc/slurm/slurm.conf <<END
ClusterName=manual
SlurmctldHost=$(hostname)
SlurmUser=root
AuthInfo=socket=/run/slurm/munge
StateSaveLocation=/run/slurm/state
SlurmdSpoolDir=/run/slurm/spool
ProctrackType=proctrack/linuxproc
SelectType=select/cons_tres
SchedulerParameters=batch_sched_delay=0
SlurmdParameters=config_overrides
JobCompType=jobcomp/filetxt
JobCompLoc=/run/slurm/jobs
NodeName=$(hostname) CPUs=4 RealMemory=16384
PartitionName=all Nodes=ALL Default=YES
END
(umask 077; head -c 1024 /dev/urandom > /run/slurm/key)
munged --force --socket=/run/slurm/munge --key-file=/run/slurm/key --pid-file=/run/slurm/munge.pid --seed-file=/run/slurm/seed \
  --log-file=/run/slurm/munge.log
slurmctld
slurmd
timeout 60 sh -c 'until sinfo -h -o %T | grep -x idle; do sleep 0.2; done'
