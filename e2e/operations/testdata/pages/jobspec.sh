# Inputs of the examples.
mkdir -p /srv/photos
for colour in red green blue; do convert -size 160x120 xc:$colour /srv/photos/$colour.jpg; done
