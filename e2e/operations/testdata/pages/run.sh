# A program that prints its score.
cat > train <<'END'
#!/bin/sh
echo model > "$3/model"
echo "{\"score\": 0.9$2}"
END
chmod +x train
