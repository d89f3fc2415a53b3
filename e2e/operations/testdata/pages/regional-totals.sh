# The reader's AWS settings.
mkdir -p ~/.aws
printf '[default]\nendpoint_url = https://s3.example.org:9000\naws_access_key_id = sheaf\naws_secret_access_key = drowssap\n' \
  > ~/.aws/config

# The machine is the region eu. It has the logs of one day, for the nightly job of examples/regions.
echo 'region = "eu"' > /etc/sheaf.d/region.hcl
mkdir -p /srv/logs/2026-12-01
echo ann 200 > /srv/logs/2026-12-01/web.log
