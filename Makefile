# Commands that CI does not run. The CI steps are in .ci/run, and no target shares a name with one.
# "make help" prints the comments that start with "##".
.PHONY: help repeat sweep sweep-packages planted mutants chaos flood faults fleet bench fencing-cost screenshots tidy pin tag
.DEFAULT_GOAL := help

LONG = go test -count=1 -timeout 12h -tags long

## List the targets. ".ci/run --list all" lists the CI steps.
help:
	@awk -F : '/^## / { text[n++] = substr($$0, 4) } /^### / { print "\n" substr($$0, 5) } \
		/^[a-z-]+:/ { for (i = 0; i < n; i++) printf "  %-14s %s\n", (i ? "" : $$1), text[i]; n = 0 }' $(MAKEFILE_LIST)

### Larger runs than CI's (minutes to hours)

## Search for flaky tests: repeat each short-tier test 10 times, and the quick ones
## 300 times. PACKAGES selects packages.
repeat:
	.ci/repeat $(PACKAGES)

## Run the simulations with successive seeds on all cores for TIME (10m). RUN is a
## regexp that selects them, SEED is the first seed, and SEEDS caps the seeds for each.
## COVER names a coverage profile to write, and OVERLAY an overlay for go build.
sweep:
	go run ./tests/replay sweep -time $(or $(TIME),$(if $(SEEDS),0,10m)) -seed $(or $(SEED),1) -seeds $(or $(SEEDS),0) \
		-run '$(value RUN)' $(if $(COVER),-cover '$(COVER)') $(if $(OVERLAY),-overlay '$(OVERLAY)')

## Run the other packages' randomized tests with DISTLOCK_SEEDS seeds each, starting
## at DISTLOCK_SEED.
sweep-packages:
	DISTLOCK_SEEDS=$${DISTLOCK_SEEDS:-100} $(LONG) -run '^TestLong' $$(go list -tags long ./... | grep -v /tests/simulation)

## Plant bugs in the library and check that the swarm or the pairs test catches each
## within SEEDS seeds. FAULTS is a regexp that selects bugs by name.
planted:
	go run ./tests/replay planted -run '$(value FAULTS)' -seeds $(or $(SEEDS),2500)

## Mutate each condition in formation's decision packages and print the mutants that
## survive their tests.
mutants:
	.ci/mutants

## Kill, pause, update and partition real processes for many rounds, and check the
## failover and recovery times. Needs an idle machine.
chaos:
	DISTLOCK_CHAOS=1 DISTLOCK_NO_ELECTIONS=$${DISTLOCK_NO_ELECTIONS:-10m} $(LONG) -v ./tests/process

## Send malformed payloads to a cluster under load, then measure the impact of
## connection floods on three real members (Linux). Needs an idle machine.
flood:
	DISTLOCK_HOSTILE_INPUT=$${DISTLOCK_HOSTILE_INPUT:-100000} $(LONG) -v -run '^TestLongHostileInput$$' ./tests/cluster
	DISTLOCK_FLOOD=$${DISTLOCK_FLOOD:-10s} $(LONG) -v -run '^TestFlood$$' ./tests/process

## Inject failed writes, full disks, flipped bits and power losses into the store.
## Then cut power to a cluster's ext4 images under load (Linux, root).
faults:
	DISTLOCK_SEEDS=$${DISTLOCK_SEEDS:-10000} $(LONG) -run '^TestLong' ./internal/replica/store/...
	DISTLOCK_POWER_LOSS=$${DISTLOCK_POWER_LOSS:-500} $(LONG) -v -run '^TestLongPowerLoss$$' ./tests/cluster

## Run clusters of DISTLOCK_FLEET members in virtual time, then 200 and 400 real ones.
fleet:
	DISTLOCK_FLEET=$${DISTLOCK_FLEET:-500} $(LONG) -v -run '^TestLongVirtualFleet$$' ./internal/gossip
	DISTLOCK_FLEET=$${DISTLOCK_FLEET:-300} $(LONG) -v -run '^TestLongFleetOutlivesItsLeader$$' ./tests/simulation
	DISTLOCK_SEEDS=1 DISTLOCK_FLEET=100 $(LONG) -v -run '^TestLongShardsInFleet$$' ./tests/simulation
	@set -e; for n in 200 400; do for peers in seeds all; do \
		DISTLOCK_MEMBERS=$$n DISTLOCK_PEERS=$$peers $(LONG) -v -run '^TestLongFleetOnOneMachine$$' ./tests/cluster; \
	done; done

### Measurements

## Run the measurement that PART names. BENCH passes flags to its program or to go test,
## as in PART=peers BENCH=-help. The parts are:
##   core      (default) failover time, memory per held lock, and the Go benchmarks
##   adapters  the Redis, Prometheus and OpenTelemetry adapters on small and large inputs
##   binlog    what a SQL witness adds to MySQL's binary log. Needs micromamba or MySQL.
##   calls     the round trips of each call, of joining and of leaving, in virtual time
##   costs     the library's overhead at a typical size and at ten times that
##   fleet     the failover time of DISTLOCK_MEMBERS members with a Secret. Needs an idle
##             Linux machine.
##   overload  clusters whose processes are busy, throttled or stopped
##   peers     a comparison with etcd, Redis and PostgreSQL (Linux; root for the delayed
##             links). REF adds other commits to its loopback and network parts.
##   scale     the leader's cost per member in simulated fleets of SIZES members, with
##             profiles in bin/profiles. 3,000 members need 12 GiB of memory.
##   size      what the library adds to a binary and to a build. Takes no flags.
bench:
	@.ci/bench '$(or $(PART),core)' $(BENCH)

## Measure the cost of a guard on PostgreSQL, MariaDB, SQLite, Redis and gRPC.
fencing-cost:
	.ci/databases postgres mariadb -- go -C tests/external test -run '^$$' -bench Guard -benchtime 2000x ./sqltest
	.ci/databases postgres mariadb -- go -C tests/external test -run '^$$' -bench Prune -benchtime 1x ./sqltest
	.ci/databases redis -- go -C tests/external test -run '^$$' -bench RedisSet -benchtime 10000x ./storetest
	go -C contrib/grpcfence test -run '^$$' -bench . -benchmem .

### Releases (docs/contributing/releasing.md)

## Regenerate the dashboard screenshots in docs. Needs Node.js 26 and Debian's
## chromium, fonts-inter and pngquant.
screenshots:
	cd tests/browser && npm ci --ignore-scripts && node pictures.js
	pngquant --force --strip --nofs --speed 1 --ext .png docs/dashboard-healthy.png docs/dashboard-stuck.png

## Run go mod tidy in the published modules.
tidy:
	.ci/release tidy

## Pin the published modules to the library at the latest commit. Only use it when
## one of them needs a library change.
pin:
	.ci/release pin

## Pin the modules to VERSION, run every CI step but fuzz (or just STEPS) with a fixed
## seed, and tag the modules with that version. Never pushes.
tag:
	@.ci/release tag "$(VERSION)" $(STEPS)
