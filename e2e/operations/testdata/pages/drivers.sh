# A project, and stand-ins for uv and micromamba. Only the environments that they build have python and seqtk.
mkdir -p project/reads
echo ACGT > project/reads/a.fq
echo 'dependencies: [seqtk]' > project/environment.yml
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

# Two GPUs, and a program that needs both.
mkdir -p /etc/cdi
cat > /etc/cdi/nvidia.yaml <<'SPECIFICATION'
cdiVersion: "0.6.0"
kind: nvidia.com/gpu
annotations: {model: NVIDIA H100 80GB HBM3, memory: 80GiB}
devices:
- {name: "0", containerEdits: {deviceNodes: [{path: /dev/nvidia0, hostPath: /dev/null}]}}
- {name: "1", containerEdits: {deviceNodes: [{path: /dev/nvidia1, hostPath: /dev/zero}]}}
SPECIFICATION
cat > /usr/local/bin/train <<'PROGRAM'
#!/bin/sh
[ "$SHEAF_DEVICES" = nvidia.com/gpu=0,nvidia.com/gpu=1 ]
PROGRAM
chmod +x /usr/local/bin/train
