version: 2

updates:
  # The modules tools/containerd-* are left out: they pin the versions that the tests must cover.
  - package-ecosystem: gomod
    directories: [/, /tools, /tools/actionlint, /tools/packaging, /tools/versitygw]
    schedule:
      interval: weekly
    groups:
      # These must agree on go-metrics. See RATIONALE.md.
      raft:
        patterns: ["github.com/hashicorp/raft*", github.com/hashicorp/memberlist, github.com/hashicorp/go-metrics]
      others:
        patterns: ["*"]

  - package-ecosystem: npm
    directory: /e2e/page
    schedule:
      interval: monthly
    groups:
      page:
        patterns: ["*"]

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
