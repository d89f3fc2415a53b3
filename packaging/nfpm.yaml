# The deb and the rpm. packaging/build sets the variables, and runs nfpm in a directory with the built files.
name: sheaf
arch: ${ARCH}
version: ${PACKAGE_VERSION}
version_schema: none
maintainer: Sheaf maintainers <sheaf-run@users.noreply.github.com>
homepage: https://github.com/sheaf-run/agent
license: Apache-2.0
section: admin
priority: optional
description: |-
  data-parallel batch system
  Sheaf splits files into partitions, runs a program on each on many machines,
  retries failures, keeps every output exactly once, and merges the outputs.

  The program "agent" is server, client and command line. Its second name is
  "sheaf".

contents:
  - {src: agent, dst: /usr/bin/agent}
  - {src: agent, dst: /usr/bin/sheaf, type: symlink}
  - {src: sheaf.service, dst: /usr/lib/systemd/system/sheaf.service}
  - {src: sheaf-server.conf, dst: /usr/share/sheaf/sheaf-server.conf}
  - {src: "snakemake/*", dst: /usr/share/sheaf/snakemake/}
  - {dst: /etc/sheaf.d, type: dir, packager: deb, file_info: {mode: 0700}}
  - {src: sheaf.hcl, dst: /etc/sheaf.d/sheaf.hcl, type: config|noreplace}
  - {src: docs, dst: /usr/share/doc/sheaf/docs, type: tree}
  - {src: CHANGELOG.md, dst: /usr/share/doc/sheaf/CHANGELOG.md}
  - {src: "man/*", dst: /usr/share/man/man1/}
  - {src: completion/agent, dst: /usr/share/bash-completion/completions/agent}
  - {src: completion/sheaf, dst: /usr/share/bash-completion/completions/sheaf}
  - {src: completion/agent.fish, dst: /usr/share/fish/vendor_completions.d/agent.fish}
  - {src: completion/sheaf.fish, dst: /usr/share/fish/vendor_completions.d/sheaf.fish}
  - {src: completion/_agent, dst: /usr/share/zsh/vendor-completions/_agent, packager: deb}
  - {src: completion/_sheaf, dst: /usr/share/zsh/vendor-completions/_sheaf, packager: deb}
  - {src: completion/_agent, dst: /usr/share/zsh/site-functions/_agent, packager: rpm}
  - {src: completion/_sheaf, dst: /usr/share/zsh/site-functions/_sheaf, packager: rpm}
  - {src: copyright, dst: /usr/share/doc/sheaf/copyright, packager: deb}
  - {src: lintian-overrides, dst: /usr/share/lintian/overrides/sheaf, packager: deb}
  - {src: changelog.gz, dst: /usr/share/doc/sheaf/changelog.gz, packager: deb}
  - {src: LICENSE, dst: /usr/share/licenses/sheaf/LICENSE, type: license, packager: rpm}

overrides:
  deb:
    depends: [adduser, procps] # the unit reloads with /bin/kill
    recommends: [ca-certificates, containerd, runc]
    suggests: [snakemake, python3] # for the profile
    scripts:
      postinstall: deb/postinst
      preremove: deb/prerm
      postremove: deb/postrm
  rpm:
    depends: [shadow-utils, util-linux] # the unit reloads with /bin/kill
    recommends: [ca-certificates, containerd, runc]
    scripts:
      postinstall: rpm/post
      preremove: rpm/preun
      postremove: rpm/postun

rpm:
  buildhost: sheaf
