# Inputs of the examples.
mkdir -p /srv/photos/2023 /srv/photos/2024
for year in 2023 2024; do for n in 1 2 3; do echo photo $year $n > /srv/photos/$year/$year-$n.jpg; done; done
