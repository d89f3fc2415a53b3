# The reader's AWS settings.
mkdir -p ~/.aws
printf '[default]\nendpoint_url = https://s3.example.org:9000\naws_access_key_id = sheaf\naws_secret_access_key = drowssap\n' \
  > ~/.aws/config
