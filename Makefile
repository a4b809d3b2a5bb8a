# Commands for contributors. The CI steps are defined in .ci/run.
# "make help" prints the comments that start with "##".
.PHONY: help test race lint vet vulncheck format fuzz hostile-input flood chaos operators jobs faults power-loss first-start fleet no-elections compat netns restarts ci demo page screenshots fencing-servers galera recipes fencing-cost shop deploy bench bench-peers gobench monitoring tidy release clean
.DEFAULT_GOAL := help

## List the targets.
help:
	@awk -F : '/^## / { text[n++] = substr($$0, 4) } \
		/^[a-z-]+:/ { for (i = 0; i < n; i++) printf "  %-16s %s\n", (i ? "" : $$1), text[i]; n = 0 }' $(MAKEFILE_LIST)

## Run all tests, as in the README.
test:
	.ci/run tests

## Run all tests with the race detector.
race:
	.ci/run race

## Run gofmt and the linter that tools/go.mod pins.
lint:
	.ci/run format lint

## Run go vet for Linux, macOS and Windows.
vet:
	.ci/run vet

## Find reachable vulnerabilities with the govulncheck that tools/go.mod pins.
## Needs https://vuln.go.dev, or a copy in VULNDB=file://….
vulncheck:
	.ci/run vuln

## Format the code with gofmt.
format:
	gofmt -w .

## Run each fuzz target for ten minutes (several hours in total). FUZZTIME sets a
## duration (1m) or a number of inputs (4000x, as in CI).
fuzz:
	FUZZTIME=$${FUZZTIME:-10m} .ci/run fuzz

## Send 100,000 random, truncated, modified, replayed and oversized payloads to a
## cluster under load (30 s). DISTLOCK_HOSTILE_INPUT sets the number.
hostile-input:
	DISTLOCK_HOSTILE_INPUT=$${DISTLOCK_HOSTILE_INPUT:-100000} go test -v -count=1 -timeout 1h -run '^TestHostileInput$$' ./tests/cluster

## Flood three real members with hostile, ordinary and half-open connections, with
## a Secret and with a PKI (Linux, 4 min). Measures processor time, p99 of Lock and
## handshakes of new members. DISTLOCK_FLOOD sets the duration of each flood.
flood:
	DISTLOCK_FLOOD=$${DISTLOCK_FLOOD:-10s} go test -v -count=1 -timeout 1h -run '^TestFlood$$' ./tests/process

## Kill, pause and update real processes under load, then inject faults in virtual
## time (slow). DISTLOCK_SEEDS sets the number of seeds.
chaos:
	DISTLOCK_CHAOS=1 go test -v -count=1 -timeout 2h ./tests/process
	DISTLOCK_SEEDS=$${DISTLOCK_SEEDS:-100} go test -count=1 -timeout 6h -run TestVirtual ./tests/simulation

## Simulate random restarts, updates, failures and operator mistakes in virtual
## time. DISTLOCK_SEEDS sets the number of seeds. To shorten a failing sequence,
## see tests/simulation/operators_test.go.
operators:
	DISTLOCK_OPERATORS=$${DISTLOCK_OPERATORS:-all} DISTLOCK_SEEDS=$${DISTLOCK_SEEDS:-200} go test -count=1 -timeout 6h -run '^TestVirtualOperators$$' ./tests/simulation

## Run a singleton (1,000 seeds) and shards (100 seeds) under random faults in
## virtual time. Then measure the leader's load when a process joins 100 others
## with 1,000 shards. DISTLOCK_SEEDS sets both numbers of seeds.
jobs:
	DISTLOCK_SEEDS=$${DISTLOCK_SEEDS:-1000} go test -count=1 -timeout 2h -run '^TestVirtualSingletonSurvivesRandomFaults$$' ./tests/simulation
	DISTLOCK_SEEDS=$${DISTLOCK_SEEDS:-100} go test -count=1 -timeout 2h -run '^TestVirtualShardsSurviveRandomFaults$$' ./tests/simulation
	DISTLOCK_JOBS=1 go test -v -count=1 -run '^TestVirtualShardsInFleet$$' ./tests/simulation

## Inject each kind of failure into each log operation of a cluster under load.
## Simulate power losses (10,000 seeds), full disks and flipped bits.
faults:
	DISTLOCK_FAULTS=1 go test -count=1 -timeout 2h ./internal/replica/store/...

## Cut the power of a durable cluster's ext4 images 500 times under load (Linux,
## root). DISTLOCK_POWER_LOSS sets the number.
power-loss:
	DISTLOCK_POWER_LOSS=$${DISTLOCK_POWER_LOSS:-500} go test -v -count=1 -timeout 1h -run '^TestPowerLoss$$' ./tests/cluster

## Simulate 10,000 first starts and print statistics (SEEDS sets the number).
## Inject a fault at each step. Then run 350 first starts of complete members in
## virtual time (3 min in total).
first-start:
	go test -v -count=1 -timeout 2h -run 'Test(Sim|OneFault|EachPartition|Partition|Expect|TwoUnopened)' ./internal/bootstrap/protocol -bootstrap.seeds=$${SEEDS:-10000}
	DISTLOCK_SEEDS=$${DISTLOCK_SEEDS:-50} go test -count=1 -timeout 2h -run 'TestVirtual(FirstStart|TooFew)' ./tests/simulation

## Test gossip, a partition and a leader failure in large clusters in virtual time
## (DISTLOCK_FLEET sets the size). Then run 200 and 400 real members on this
## machine (several minutes).
fleet:
	DISTLOCK_FLEET=$${DISTLOCK_FLEET:-500} go test -v -count=1 -timeout 2h -run 'TestVirtualFleet$$' ./internal/gossip
	DISTLOCK_FLEET=$${DISTLOCK_FLEET:-300} go test -v -count=1 -timeout 2h -run TestVirtualFleet ./tests/simulation
	@set -e; for n in 200 400; do for peers in seeds all; do \
		DISTLOCK_MEMBERS=$$n DISTLOCK_PEERS=$$peers go test -v -count=1 -timeout 10m -run TestFleetOnOneMachine ./tests/cluster; \
	done; done

## Check for an hour that busy processors cause no election. DISTLOCK_NO_ELECTIONS
## sets the duration (1m in CI).
no-elections:
	DISTLOCK_NO_ELECTIONS=$${DISTLOCK_NO_ELECTIONS:-1h} .ci/run no-elections

## Check that the programs and the data of each release in tests/compat/releases.txt
## work with this code, and update real processes from it and back. Needs the git
## history. Missing servers come from Debian packages.
compat:
	.ci/run compat

## Test DNS, new addresses, kills and partitions with real processes in network
## namespaces (1 to 2 min). Needs Linux, and root or user namespaces.
netns:
	.ci/run netns

## Restart three processes at once (50 times), and kill two of three (20 times).
## Uses network namespaces, like netns.
restarts:
	DISTLOCK_NETNS=1 DISTLOCK_CHAOS=1 go test -v -count=1 -timeout 30m -run 'TestMajorityKilled|TestAllRestartGracefully' ./tests/process

## Run all CI steps.
ci:
	.ci/run

## Run the demo.
demo:
	go run ./examples/demo

## Test the dashboard in Chromium (1 min). Needs Node.js 20. Screenshots of all
## scenes stay in tests/browser/screenshots.
page:
	.ci/run page

## Renew the pictures of the dashboard in docs/. Needs Node.js 20, and Debian's
## chromium, fonts-inter and pngquant.
screenshots:
	cd tests/browser && npm ci --ignore-scripts && node pictures.js
	pngquant --force --strip --nofs --speed 1 --ext .png docs/dashboard-healthy.png docs/dashboard-stuck.png

## Test fences on PostgreSQL, MariaDB, SQLite, Redis, gRPC and an object store. The
## servers run only during the tests. Missing servers come from Debian packages.
fencing-servers:
	.ci/run fencing-servers

## Check that another Galera node rejects a late write (Debian, 30 s).
galera:
	.ci/databases galera -- go -C tests/external/sqltest test -v -count=1 -run TestGalera .

## Test the recipes in docs/fencing/ for sqlc, GORM, ent, MongoDB, DynamoDB,
## Spanner and Kafka (several minutes, not in CI).
recipes:
	go -C tests/external/recipes/ent run generate.go
	CGO_ENABLED=0 go -C tests/external/recipes/pgx run github.com/sqlc-dev/sqlc/cmd/sqlc@v1.31.1 generate
	.ci/databases postgres -- tests/external/recipes/servers go -C tests/external/recipes test -v -count=1 -p 1 ./...

## Measure the cost of a guard on PostgreSQL, MariaDB, SQLite, Redis and gRPC.
fencing-cost:
	.ci/databases postgres mariadb -- go -C tests/external/sqltest test -run '^$$' -bench Guard -benchtime 2000x .
	.ci/databases postgres mariadb -- go -C tests/external/sqltest test -run '^$$' -bench Prune -benchtime 1x .
	.ci/databases redis -- go -C tests/external/storetest test -run '^$$' -bench . -benchtime 10000x .
	go -C contrib/grpcfence test -run '^$$' -bench . -benchmem .

## Run an example service on SQLite without locks, with locks and with fences.
shop:
	go -C examples/shop run .

## Strictly decode and check the manifests in examples/. Deploys nothing.
deploy:
	.ci/run deploy

## Measure the figures of docs/benchmarks.md and docs/measurements.md (about 25 min),
## then run gobench. BENCH selects parts, for example BENCH='-parts failover'.
bench:
	DISTLOCK_BENCH=all go test -count=1 ./bench
	go run ./bench $(BENCH)
	$(MAKE) gobench

## Compare this library with etcd and Redis (Linux, 5 min, not in CI). REF adds the
## library of an earlier commit (8 min). BENCH passes flags: see BENCH=-help.
bench-peers:
	bench/peers/run $(BENCH)

## Run the Go benchmarks of every package.
gobench:
	go test -run '^$$' -bench . -benchmem ./...

## Test the Prometheus and OpenTelemetry adapters, and the alert rules.
monitoring:
	.ci/run monitoring

## Require the newest version of CHANGELOG.md in all modules, and run go mod tidy
## in the published adapters.
tidy:
	.ci/release tidy

## Check that this commit can be released as VERSION (runs all of CI), and print
## the tags in their order. Never tags or pushes. See docs/releasing.md.
release:
	@.ci/release check "$(VERSION)"

## Remove the built tools.
clean:
	rm -rf bin
