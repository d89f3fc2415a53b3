# The reader's AWS settings, photos and logs in a bucket, and a stand-in for ImageMagick.
mkdir -p ~/.aws photos/2026 logs/date=2026-12-01
printf '[default]\nendpoint_url = https://s3.example.org:9000\naws_access_key_id = sheaf\naws_secret_access_key = drowssap\n' \
  > ~/.aws/config
printf '#!/bin/sh\ncp "$1" "$4"\n' > /usr/local/bin/convert; chmod +x /usr/local/bin/convert
echo pixels > photos/2026/a.jpg; printf 'INFO up\nERROR down\n' > logs/date=2026-12-01/web.log
agent run '{photos,logs}/*/*' -o s3://lake -- cp {} {out}
