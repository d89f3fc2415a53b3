# A project, and stand-ins for uv and micromamba. Only the environments that they build have python and seqtk.
mkdir project; cd project
mkdir reads
echo ACGT > reads/a.fq
echo 'dependencies: [seqtk]' > environment.yml
cat > /usr/local/bin/uv <<'END'
#!/bin/sh
mkdir -p "$SHEAF_SETUP_DIR/bin"
printf '#!/bin/sh\nexec /usr/bin/python3 "$@"\n' > "$SHEAF_SETUP_DIR/bin/python"
chmod +x "$SHEAF_SETUP_DIR/bin/python"
END
cat > /usr/local/bin/micromamba <<'END'
#!/bin/sh
if [ "$1" = shell ]; then exit; fi
mkdir -p "$SHEAF_SETUP_DIR/bin"
printf '#!/bin/sh\nexec wc -c "$2"\n' > "$SHEAF_SETUP_DIR/bin/seqtk"
chmod +x "$SHEAF_SETUP_DIR/bin/seqtk"
END
chmod +x /usr/local/bin/uv /usr/local/bin/micromamba
