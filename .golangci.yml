version: "2"
run:
  timeout: 20m
  build-tags: [hashicorpmetrics, apptainer, kubernetes, seaweedfs, vm] # that of GNUmakefile, and those of the long targets
formatters:
  enable: [gofmt, goimports]
  settings:
    goimports:
      local-prefixes: [github.com/sheaf-run/agent]
linters:
  default: none
  enable: [bodyclose, depguard, errcheck, errorlint, govet, ineffassign, lll, misspell, nolintlint, revive, staticcheck, unconvert, unused, usestdlibvars]
  settings:
    errcheck:
      exclude-functions:
        - (io.Closer).Close
        - (*os.File).Close
        - (net.Conn).Close
        - (net.Listener).Close
        - (io.ReadCloser).Close
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
    staticcheck:
      # QF are matters of taste.
      checks: [all, "-QF*", "-ST1000", "-ST1003", "-ST1016", "-ST1020", "-ST1021", "-ST1022"]
    lll:
      line-length: 140
      tab-width: 4
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: exported
        - name: package-comments
        - name: context-as-argument
        - name: error-naming
        - name: receiver-naming
        - name: var-declaration
    # The import directions. internal/archtest holds the same rules package by
    # package; these say why at the line where one is broken.
    depguard:
      rules:
        sheaf:
          files: ["${base-path}/sheaf/*.go", "!$test"]
          list-mode: lax
          allow: [github.com/sheaf-run/agent/sheaf/]
          deny:
            - pkg: github.com/sheaf-run/agent
              desc: the domain imports nothing of ours but its own tables
        scheduler:
          files: ["${base-path}/server/scheduler/*.go", "!$test"]
          list-mode: lax
          allow: [github.com/sheaf-run/agent/server/match]
          deny:
            - {pkg: github.com/sheaf-run/agent/server, desc: "the scheduler is pure: what it needs comes as a value"}
            - {pkg: github.com/sheaf-run/agent/internal, desc: "the scheduler is pure: what it needs comes as a value"}
        shard:
          files: ["${base-path}/data/shard/*.go", "!$test"]
          deny:
            - {pkg: github.com/sheaf-run/agent/data/source, desc: "splitting is pure: the listing comes as a value"}
        server:
          files: ["${base-path}/server/**/*.go", "!**/server/simtest/*.go",
                  "!**/server/leader/conflict/*_test.go", # they compare it with the merge
                  "!**/server/multiregion/relay/home.go"] # it passes uploads and results to other regions, which reach no client here
          list-mode: lax
          # They are pure: the form of manifests, which runs are compared by, and the rows of stages.
          allow: [github.com/sheaf-run/agent/data/shard, github.com/sheaf-run/agent/data/rows]
          deny:
            - {pkg: github.com/sheaf-run/agent/client, desc: "servers and clients meet only on the wire"}
            - {pkg: github.com/sheaf-run/agent/drivers, desc: "servers run no tasks"}
            - {pkg: github.com/sheaf-run/agent/data, desc: "servers move no user data"}
            - {pkg: github.com/sheaf-run/agent/agent, desc: "the agent wires servers, not the other way"}
        simtest:
          files: ["${base-path}/server/simtest/*.go"]
          list-mode: lax
          allow: [github.com/sheaf-run/agent/data/publish] # the model of clients publishes by the code that clients do it with
          deny:
            - {pkg: github.com/sheaf-run/agent/client, desc: "clients are a model here"}
            - {pkg: github.com/sheaf-run/agent/drivers, desc: "clients are a model here"}
            - {pkg: github.com/sheaf-run/agent/data, desc: "clients are a model here"}
            - {pkg: github.com/sheaf-run/agent/agent, desc: "the agent wires servers, not the other way"}
        client:
          files: ["${base-path}/client/**/*.go"]
          deny:
            - {pkg: github.com/sheaf-run/agent/server, desc: "servers and clients meet only on the wire"}
            - {pkg: github.com/sheaf-run/agent/agent, desc: "the agent wires clients, not the other way"}
        api:
          files: ["${base-path}/api/*.go"]
          deny:
            - {pkg: github.com/sheaf-run/agent/server, desc: "the API's client knows HTTP alone"}
            - {pkg: github.com/sheaf-run/agent/client, desc: "the API's client knows HTTP alone"}
            - {pkg: github.com/sheaf-run/agent/agent, desc: "the API's client knows HTTP alone"}
        containerd:
          files: ["**/*.go", "!**/drivers/containerd/*.go", "!**/drivers/containerd/**/*.go", "!**/drivers/containerexec/cache.go",
                  "!**/drivers/containerexec/unpack*.go", "!**/e2e/pools/kubelet_test.go"]
          deny:
            - {pkg: github.com/containerd/containerd, desc: "containerd stays inside its driver; containerexec uses it to unpack images"}
  exclusions:
    generated: lax
    rules:
      - {path: _test\.go, linters: [errcheck, bodyclose, revive]}
      # What is closed or removed for good after use, and deadlines of connections that may be gone.
      - {linters: [errcheck], text: "(Close|SetReadDeadline|SetWriteDeadline|os.Remove|os.RemoveAll)` is not checked"}
      # decode and decodeLines close the body, which the linter cannot follow.
      - {path: ^api/, linters: [bodyclose]}
      # The expected output of an example cannot be wrapped.
      - {path: example_test\.go, linters: [lll], source: "^\t// \\{"}
      - {path: drivers/driverpb, linters: [revive]}
