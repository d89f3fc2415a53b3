# A cluster of one machine, the secret key, and a note in the bucket. The reader has no AWS settings, so only the agent's can work.
echo drowssap > secret.txt
mkdir notes; echo one fish > notes/a.txt
AWS_ENDPOINT_URL=https://s3.example.org:9000 AWS_ACCESS_KEY_ID=sheaf AWS_SECRET_ACCESS_KEY=drowssap \
  agent run 'notes/*' -o s3://lake/notes -- cp {} {out}

# Without systemd, init starts nothing. So the agent can get a data directory that no other machine has: see startWithConfig.
agent cluster init -client -advertise 127.0.0.1
mv /var/lib/sheaf /var/lib/bucket-credentials
sed -i 's,/var/lib/sheaf,/var/lib/bucket-credentials,' /etc/sheaf.d/cluster.hcl
printf '[Service]\nExecStart=agent start -config /etc/sheaf.d\n' > /etc/systemd/system/sheaf.service
systemctl start sheaf
timeout 60 sh -c 'until agent node list | grep -w ready; do sleep 0.2; done'
