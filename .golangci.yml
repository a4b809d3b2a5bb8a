# Linter settings. `make lint` builds and runs the version that tools/go.mod pins.
version: "2"

run:
  timeout: 40m
  build-tags: [long]
  modules-download-mode: readonly

formatters:
  enable:
    - gofmt

linters:
  default: standard # errcheck, govet, ineffassign, staticcheck, unused
  enable:
    - bodyclose
    - depguard
    - errorlint # require errors.Is instead of ==, because packages may wrap errors
    - forbidigo
    - misspell
    - nilerr
    - nolintlint
    - revive
    - sloglint
    - unconvert
    - wastedassign
  settings:
    depguard:
      rules:
        no-std-log:
          list-mode: lax
          # memberlist needs a *log.Logger, which forwards to the configured Logger.
          files: ["!**/internal/gossip/*.go"]
          deny:
            - pkg: log$
              desc: log only through the configured Logger
    forbidigo:
      forbid:
        - pattern: ^(fmt\.Print.*|print|println)$
          msg: do not print; use the configured Logger
        - pattern: ^os\.Exit$
          msg: a library must not exit the application's process
        - pattern: ^time\.Sleep$
          msg: wait for the event, or select on a timer and a context
    errcheck:
      exclude-functions:
        # Unlock is often deferred. Even after an error, Done is closed and the release continues.
        - (*github.com/godistlock/distlock.Lock).Unlock
    errorlint:
      errorf: false # %v quotes an error without exposing it to errors.Is
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: atomic
        - name: blank-imports
        - name: context-as-argument
        - name: context-keys-type
        - name: dot-imports
        - name: error-naming
        - name: errorf
        - name: exported
          arguments: [disableStutteringCheck, disableChecksOnMethods, disableChecksOnConstants, disableChecksOnVariables]
        - name: package-comments
        - name: range
        - name: receiver-naming
        - name: string-of-int
        - name: time-equal
        - name: unreachable-code
        - name: waitgroup-by-value
    sloglint:
      no-global: all
    staticcheck:
      # Quick fixes are a matter of style, and revive checks the comments.
      checks: [all, -QF*, -ST1000, -ST1020, -ST1021, -ST1022]
  exclusions:
    generated: lax
    presets:
      - std-error-handling # errors of Close, Flush and Print that the caller cannot handle
    rules:
      - path: ^(examples|contrib/kubewitness/example)/ # standalone programs
        linters: [depguard, forbidigo]
      - path: ^(bench|cmd/distlock)/main\.go$ # a program may exit its own process
        linters: [forbidigo]
        text: os\.Exit
      - path: _test\.go$
        # In a synctest test, Sleep uses virtual time.
        linters: [bodyclose, errcheck, errorlint, forbidigo, revive]
