# Makes a cluster with its own CA of each of two machines, as the section Regions of docs/own-ca.md assumes.
install -m 755 ~/sheaf/bin/agent /usr/local/bin/agent
mkdir -p -m 700 ~/regions
cd ~/regions
umask 077
cat > servers <<'END'
eu eu-1 10.20.0.11
us us-1 10.20.0.21
END
provision() {
  region=$1 name=$2 address=$3
  mkdir $region
  agent tls init -dir $region > /dev/null 2>&1
  agent tls cert -dir $region -server -name $name -ip $address > /dev/null
  agent gossip keygen > $region/gossip.key
  cat > $region/agent.hcl <<END
name     = "$name"
bind     = "$address"
data_dir = "/var/lib/sheaf"
server {
  enabled = true
}
client {
  enabled = true
  drivers = ["exec"]
  file_root "/srv/data" {
  }
}
tls {
  ca   = "/etc/sheaf.d/ca.pem"
  cert = "/etc/sheaf.d/global-server-$name.pem"
  key  = "/etc/sheaf.d/global-server-$name-key.pem"
}
gossip {
  key_file = "/etc/sheaf.d/gossip.key"
}
acl {
  enabled = true
}
END
  ssh root@$name 'mkdir -p -m 700 /etc/sheaf.d && mkdir -p /srv/data'
  scp -q $region/agent.hcl $region/ca.pem $region/gossip.key $region/global-* root@$name:/etc/sheaf.d/
  scp -q ~/sheaf/bin/agent root@$name:/usr/local/bin/agent
  scp -q ~/sheaf/packaging/sheaf.service root@$name:/etc/systemd/system/
  ssh root@$name 'systemctl daemon-reload && systemctl enable --now sheaf'
}
while read region name address; do provision $region $name $address < /dev/null; done < servers
while read region name address; do
  until curl -sf --cacert $region/ca.pem https://$address:7610/readyz; do sleep 1; done
  SHEAF_ADDR=https://$address:7610 SHEAF_CACERT=$region/ca.pem agent acl bootstrap -q > $region/token
done < servers
