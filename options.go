package distlock

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/godistlock/distlock/internal/base"
	"github.com/godistlock/distlock/internal/settings"
	"github.com/godistlock/distlock/internal/transport/discovery"
)

// Test for these errors with errors.Is. The returned errors wrap them and add the details.
var (
	// ErrBusy means that a call did not get its key because others had or awaited it, or because its
	// Cooldown ran. It never describes the state of the cluster. Test for it after any lock call.
	// After a wait, the error also matches the context's error.
	ErrBusy = base.ErrBusy
	// ErrHeld is the form of ErrBusy that TryLock and TryLockAll return. Prefer to test for ErrBusy.
	ErrHeld = base.ErrHeld
	// ErrUnlocked means that the lock was ended by Unlock or Release.
	ErrUnlocked = base.ErrUnlocked
	// ErrExpired means that the lock's TTL or Detached time has passed.
	ErrExpired = base.ErrExpired
	// ErrForced means that the lock was ended by ForceUnlock or Revoke.
	ErrForced = base.ErrForced
	// ErrMoved means that the lock was taken over by Adopt.
	ErrMoved = base.ErrMoved
	// ErrSessionLost means that this process did not reach the cluster for 0.8 SessionTTL.
	ErrSessionLost = base.ErrSessionLost
	// ErrNotHeld means that a call tried to change or end a lock that is not held any more.
	ErrNotHeld = base.ErrNotHeld
	// ErrNoQuorum means that this process reached no leader before ctx or JoinTimeout ended.
	ErrNoQuorum = base.ErrNoQuorum
	// ErrDeadlock means that nested requests wait for each other in a cycle, or that a request waits
	// for a key that its own context holds.
	ErrDeadlock = base.ErrDeadlock
	// ErrStaleFence means that a guard has seen a newer grant, or that the grant has ended.
	ErrStaleFence = base.ErrStaleFence
	// ErrLeaving means that this process is leaving and takes no new locks.
	ErrLeaving = base.ErrLeaving
	// ErrClosed means that the Cluster has stopped.
	ErrClosed = base.ErrClosed
	// ErrInvalid means that an argument or a Config field is invalid. The message says how to fix it.
	ErrInvalid = base.ErrInvalid
	// ErrLimit means that a request exceeds a bound of the library. The message names the bound.
	ErrLimit = base.ErrLimit
	// ErrNameTaken means that a running process has this Name, or the identity in this DataDir.
	ErrNameTaken = base.ErrNameTaken
)

// Config configures a process of a cluster. The zero Config makes a cluster of one process, which
// only processes on the same machine can join. The log and the dashboard warn that such a process
// runs alone, unless you set Expect to 1. [Start] reports all invalid fields at once; its error
// matches [ErrInvalid]. [Security] says what Secret, TLS and Operator protect, and how to set them.
//
// [Security]: https://github.com/godistlock/distlock/blob/main/SECURITY.md
type Config struct {
	// Name identifies this process in logs, errors and Status. Each process has its own: it must be
	// unique in the cluster, and should stay the same after a restart. It has 1 to 128 bytes of
	// printable UTF-8. The default is the host name and the port. If a running process has the name,
	// the Cluster stops after Start, and Err matches ErrNameTaken.
	Name string
	// Bind is the host:port on which this process listens, for TCP and UDP. Processes may have
	// different values. The default is 127.0.0.1:7950, which other machines cannot reach: set ":7950"
	// if the cluster has several machines. Such a Bind needs Secret, TLS or Insecure. A loopback
	// address does not, but without Secret or TLS every local user of the machine is a member. Port 0
	// picks a free port, and Status returns it.
	//
	// A network in place of the host, as in 10.0.0.0/8:7950 or [fd00::/8]:7950, means the machine's
	// address in that network. So all machines can have the same value. It is an error if the machine
	// has no such address, or several.
	Bind string
	// Advertise is the host:port that the other processes dial. Each process has its own address. The
	// default is Bind. If Bind is a wildcard such as 0.0.0.0, the default is the source address of the
	// route to the processes that Peers and Discover list, or else of the default route. If the
	// processes meet in another network, name that network, as in Bind.
	//
	// While a machine boots, it may have no route yet. Start then waits for at most 30s, and Join
	// within JoinTimeout. They fail rather than announce a loopback address to other machines. If
	// nothing points to another machine, they take the loopback address after 10s.
	//
	// If a public network comes up before the private one, the route to the peers leads through it,
	// and the process announces its public address. So name the private network on such a machine.
	Advertise string
	// Peers lists processes through which this process finds the others. Processes may have different
	// lists. The list may contain this process and processes that do not run. Processes that Peers or
	// Discover list get the votes first, and a new cluster asks them for an earlier one. So list all
	// processes where you can, and otherwise the same ones everywhere, at least Voters of them.
	//
	// An entry is host:port, where host may be a DNS name with many addresses. Or it is the name of
	// SRV records, without a port. For example, _distlock._tcp.shop.default.svc.cluster.local means
	// the port "distlock" of a headless Kubernetes service. Names are resolved again periodically, and
	// when processes are missing.
	//
	// An entry may also be a list with commas or spaces, and empty entries are ignored. If all are
	// empty, as from an unset variable, the process needs Discover, Witness or Expect.
	Peers []string
	// Discover returns more peers, written as in Peers. Processes may have different functions.
	// Discover is called while the process joins and then periodically, and should return when its
	// context ends. If it returns both peers and an error, the peers are used. If it panics, the
	// Cluster stops. See PeersFile for an example.
	Discover func(context.Context) ([]string, error)
	// Group names the cluster. All processes must have the same Group, because different groups reject
	// each other. It has 1 to 64 bytes of printable UTF-8. The default is "distlock".
	Group string
	// Expect is how many processes must find each other to start a cluster. All processes must have
	// the same value. It is at most 1,000. The default is 3 with Peers or Discover and without a
	// Witness, and otherwise 1.
	//
	// With a Witness, leave it unset. Otherwise keep the default if a DNS name or Discover lists all
	// processes. With a fixed list of n processes in Peers, use at least n - 1, or n if n is 2 or
	// Voters is 1. Never use more than the number of processes that start.
	Expect int
	// Voters is the number of Raft voters: 1, 3, 5 or 7. All processes must have the same value. The
	// default is 3. The cluster keeps the value from its bootstrap, and a process with another value
	// logs that. Additional processes take locks without voting.
	Voters int
	// NoVote keeps this process from ever becoming a voter. Each process decides this for itself.
	NoVote bool
	// Zone names the part of the infrastructure that fails together with this process, such as an
	// availability zone. Processes may have different zones. Zone is empty, or has up to 64 bytes of
	// printable UTF-8. The leader spreads the voters over zones, and then over machines. If Zone is
	// empty or the name of the machine, a [Platform] may supply the zone.
	Zone string
	// Witness is one small record outside the cluster, which says whether the old cluster has stopped.
	// With a witness, a cluster without DataDir never needs an operator: after any loss of processes,
	// a new cluster grants locks after WitnessTimeout and SessionTTL. Lock calls never use it.
	//
	// All processes must use the same record. A process that finds its cluster and has another record
	// stops with ErrInvalid. The processes find each other through the record, so Expect and Peers are
	// not needed. Still set Peers if a name lists all processes, because otherwise a process with
	// another record may start a second cluster.
	//
	// A rolling update that keeps Peers adds or removes a witness. To change its store, stop all
	// processes. Never delete or restore the record while processes run. A voter that restarts with
	// its DataDir votes without a check of its record, so check its Witness before you call Reform.
	Witness Witness
	// WitnessTimeout is how long the record must stay unchanged before a new cluster takes it over.
	// All processes must have the same value, except during the rolling update that changes it. It
	// needs a Witness. It is from 2s to 1h; the default is 2 SessionTTL, but see Platform.
	//
	// A longer time covers a longer outage of the witness: about 8s by default, and two minutes with
	// 3m. During a longer one the cluster pauses, and its holders lose their locks. The price is this
	// time without grants if most voters vanish, as when their machines die. Voters that crash and
	// restart in place do not wait for it. Keep the default, unless the witness is down more often
	// than most voters vanish, and your locked work can go on without the witness's store.
	WitnessTimeout time.Duration
	// Platform tells the processes that have ended from those that are only silent, so that a takeover
	// need not wait for WitnessTimeout. Set it for all processes that may vote. It needs a Witness.
	//
	// Without a WitnessTimeout, the leader then chooses that time: 3m while the voters would keep
	// their majority without any one machine, and otherwise the default. It raises the time only when
	// all voters have run for a minute.
	Platform Platform
	// DataDir is the directory of the Raft log and its snapshots. Each process has its own, because
	// only one process may use a directory at a time.
	//
	// Set it for all processes that may vote, or for none. Without it everything stays in memory. If
	// most voters then stop at the same time, the cluster bootstraps again, and all its locks are
	// lost. A rolling update can add directories to a cluster in memory. It cannot remove them: stop
	// all processes for that.
	//
	// If most voters are permanently lost, the process cannot join. Call Reform after Start, or write
	// a file named "reform" into a DataDir, with the names of the lost members, one per line. The
	// process of that directory then acts as if Reform was called.
	//
	// Start creates the directory if it does not exist, with access for this user only. An existing
	// one must belong to this user or to root, and must not be writable for everybody. Its group may
	// have access, as in a Kubernetes volume. Start creates no directory whose name looks mistyped:
	// with white space or a quote at an end, with a leading ~, or with a variable such as $HOME.
	//
	// Never copy a DataDir, and never restore one from a backup or a VM snapshot: the cluster could
	// then forget grants, and a key could have two holders. A leader that notices this stops its
	// Cluster, and Err says what to do. Move the directory, or start the process on an empty one.
	DataDir string
	// Secret is a random text of at least 32 characters. All processes must have the same one. With
	// it, every stream uses mutual TLS 1.3 and every gossip packet is encrypted, without a PKI or
	// files.
	//
	// Generate it with "openssl rand -base64 32". Do not invent one: an attacker who reaches the port
	// can test guesses offline. A process that knows the secret is fully trusted. Set it also on a
	// loopback address if the machine has other users, or each of them can join.
	//
	// Every byte counts. White space or a quote at an end, as from a file, causes a warning. So does a
	// secret that is plainly a comment, a variable or a path.
	Secret string
	// Secrets holds up to 8 secrets for rotation, with or without Secret. All processes must have the
	// same list, except during a rotation. A process accepts all of its secrets. It uses Secret if
	// that is set, and otherwise the first entry. Three rolling updates change a secret without
	// downtime: old and new, then new and old, then only new.
	Secrets []string
	// TLS authenticates the processes with your own PKI instead of a secret. If one process sets it,
	// all must. Name must be one of the DNS names in this process's certificate. Processes can share
	// a wildcard: "*.shop.svc" covers "pod-1.shop.svc", "pod-1" and the default "pod-1:7950". Without
	// a secret, gossip also runs over TLS, and UDP is not used.
	//
	// The library always uses mutual TLS 1.3. RootCAs verifies servers and ClientCAs verifies clients.
	// If only one is set, it verifies both. VerifyPeerCertificate, VerifyConnection, ServerName and
	// GetConfigForClient can then exclude a peer. Time, Rand, CurvePreferences and KeyLogWriter apply
	// too.
	//
	// A process loses its streams within a minute after its certificate expires, and warns before. To
	// renew certificates while it runs, set GetCertificate and GetClientCertificate in place of
	// Certificates. They are called for every stream, and the latter also every 15 seconds.
	TLS *tls.Config
	// Insecure allows a Bind that other machines can reach without Secret or TLS. Each process decides
	// this for itself. Any program that reaches the port can then take every lock and stop the
	// cluster. A loopback address does not need Insecure, although every local user can do the same
	// there.
	Insecure bool
	// SessionTTL is the time after which a dead or disconnected process loses its locks. All processes
	// must have the same value. It is from 2s to 60s; the default is 10s. A process that cannot reach
	// the cluster gives up its locks after 0.8 SessionTTL. A new cluster grants nothing for one
	// SessionTTL, its grace period. On loopback it usually skips that, because any holder would
	// have answered there. Use at least 5s on machines that may be paused, so that a short pause costs
	// no lock.
	//
	// The cluster keeps the value from its bootstrap, and a process with another value logs a warning.
	// Change it with a rolling update. Never shorten it by restarting all processes at once: a
	// partitioned process could still hold a lock that is granted again.
	SessionTTL time.Duration
	// JoinTimeout limits how long Join blocks. Processes may have different values. The default is
	// 30s, and with a Witness also WitnessTimeout and SessionTTL, the time of a takeover. If the
	// record has longer times than this Config, those count. Start ignores JoinTimeout. Under a
	// supervisor, allow minutes, because processes that keep restarting may never meet.
	JoinTimeout time.Duration
	// MaxPending limits the unfinished lock and unlock requests of this process. Processes may have
	// different values. It is from 1 to 262,144, which is the default. Held locks do not count. At the
	// limit, a lock request returns ErrLimit at once, but Unlock still works. A request uses about 500
	// bytes in this process. While it waits for its key, it uses about as much on every voter and
	// standby.
	MaxPending int
	// MaxState limits the bytes of live heap that the locks of the whole cluster take in this process
	// while it is a voter or standby. Processes may have different values, of at least 1 MiB. The log
	// and the dashboard warn when one of them reaches 80%. New Detached locks of all processes return
	// ErrLimit from 90%, and other new locks at the limit, while held locks, waiting requests and jobs
	// go on. A process that the locks outgrow gives its role to a larger one, if there is one.
	//
	// The default follows what the application's live heap leaves free of the cgroup's memory limit
	// (the lower of memory.max and memory.high) or of GOMEMLIMIT. It is at most about half of that
	// limit, and without either there is none. The limits are read once, when the Cluster starts, so a
	// limit that is lowered while the process runs is not seen.
	//
	// Garbage comes on top of the live heap, so set GOMEMLIMIT to 90% of the cgroup's limit. Otherwise
	// the library forces garbage collections while the locks take much memory. That costs processor
	// time, can delay grants, and is not enough if the application's live heap exceeds a third of the
	// limit. See https://github.com/godistlock/distlock/blob/main/docs/reference.md#memory.
	MaxState int64
	// Defaults are options for each Lock, TryLock, LockAll, TryLockAll and Do of this process, but not
	// for jobs. Only Wait, TTL, Caller and AsyncUnlock are allowed, because the others change what a
	// key means. A call's own options win.
	//
	// Only Caller suits every call. Pass Wait, TTL and AsyncUnlock to the calls that need them: a Wait
	// that suits a handler would also end the wait for a migration, whatever its deadline.
	//
	// A default TTL does not apply to a Detached lock. A default AsyncUnlock does not apply to a lock
	// with Detached or Cooldown, whose key would stay locked if the process exits after Unlock. Nor
	// does it apply to TryLock and TryLockAll, because the next try could overtake the release.
	Defaults []LockOption
	// Logger receives the log messages. Each process has its own. By default nothing is logged, also
	// not while the process waits for others.
	//
	// The Cluster does not wait for the handler of Logger: a goroutine of its own calls Handle with
	// one record at a time. Handle may block, and it may call the Cluster. While it blocks, 1,024
	// records are kept, and further ones are only counted. Close and Leave wait up to a second for the
	// remaining records. Enabled is called directly and must not block. If the handler panics, the
	// Cluster stops.
	Logger *slog.Logger

	// Operator authorizes each action of Cluster.Handler, and a request to see lock values. It returns
	// the operator's name for the log, or an error, whose text is sent with status 403. If Operator is
	// nil, nobody is authorized. Members may have different Operators.
	//
	// Cluster.Handler calls Operator concurrently, also for each listing of keys. Check credentials,
	// not only the client's address.
	Operator func(*http.Request) (name string, err error)

	secretsMayBeSplit bool // ConfigFromEnv has split Secrets at a comma that may belong to a secret

	hiddenSimulator //nolint:unused // see simulator
}

// internal returns c for package settings. It omits Defaults, which only this package can read.
func (c Config) internal() settings.Config {
	return settings.Config{
		Name:              c.Name,
		Bind:              c.Bind,
		Advertise:         c.Advertise,
		Peers:             c.Peers,
		Discover:          c.Discover,
		Group:             c.Group,
		Expect:            c.Expect,
		Voters:            c.Voters,
		NoVote:            c.NoVote,
		Zone:              c.Zone,
		Witness:           c.Witness,
		WitnessTimeout:    c.WitnessTimeout,
		Platform:          c.Platform,
		DataDir:           c.DataDir,
		Secret:            c.Secret,
		Secrets:           c.Secrets,
		TLS:               c.TLS,
		Insecure:          c.Insecure,
		SessionTTL:        c.SessionTTL,
		JoinTimeout:       c.JoinTimeout,
		MaxPending:        c.MaxPending,
		MaxState:          c.MaxState,
		Logger:            c.Logger,
		Operator:          c.Operator,
		SecretsMayBeSplit: c.secretsMayBeSplit,
	}
}

// PeersFile returns a function for Config.Discover that reads peers from the file at path. Each
// line is written like an entry of Config.Peers. A # starts a comment, and blank lines are ignored.
// The file is in UTF-8, and may have the line ends of any system.
//
// The file is read again at each call, so it can change while the process runs. Replace it by
// renaming a new file, so that no half-written file is read. The function returns an error that
// names the file if it cannot be read, is larger than 1 MiB, has more than 4,096 peers or has
// invalid lines. The valid lines are used even then.
func PeersFile(path string) func(context.Context) ([]string, error) {
	return func(context.Context) ([]string, error) { return discovery.ReadPeersFile(path) }
}

// hidden replaces a secret in all output.
const hidden = "[hidden]"

// attrs returns the fields that are set, with secrets hidden.
func (c Config) attrs() []slog.Attr {
	var all []slog.Attr
	add := func(set bool, name string, value any) {
		if set {
			all = append(all, slog.Any(name, value))
		}
	}
	add(c.Name != "", "Name", c.Name)
	add(c.Bind != "", "Bind", c.Bind)
	add(c.Advertise != "", "Advertise", c.Advertise)
	add(len(c.Peers) > 0, "Peers", c.Peers)
	add(c.Discover != nil, "Discover", "set")
	add(c.Group != "", "Group", c.Group)
	add(c.Expect != 0, "Expect", c.Expect)
	add(c.Voters != 0, "Voters", c.Voters)
	add(c.NoVote, "NoVote", c.NoVote)
	add(c.Zone != "", "Zone", c.Zone)
	add(c.Witness != nil, "Witness", "set") // a Witness may contain credentials
	add(c.WitnessTimeout != 0, "WitnessTimeout", c.WitnessTimeout)
	add(c.Platform != nil, "Platform", "set")
	add(c.DataDir != "", "DataDir", c.DataDir)
	add(c.Secret != "", "Secret", hidden)
	add(len(c.Secrets) > 0, "Secrets", fmt.Sprintf("%d %s", len(c.Secrets), hidden))
	add(c.TLS != nil, "TLS", "set") // a tls.Config contains private keys
	add(c.Insecure, "Insecure", c.Insecure)
	add(c.SessionTTL != 0, "SessionTTL", c.SessionTTL)
	add(c.MaxPending != 0, "MaxPending", c.MaxPending)
	add(c.MaxState != 0, "MaxState", c.MaxState)
	add(len(c.Defaults) > 0, "Defaults", "set")
	add(c.JoinTimeout != 0, "JoinTimeout", c.JoinTimeout)
	add(c.Logger != nil, "Logger", "set")
	add(c.Operator != nil, "Operator", "set")
	return all
}

// LogValue returns the fields of c that are set, with secrets hidden. String, MarshalJSON and
// Format hide them too. Package fmt prints the secrets in two cases: with %p, which go vet reports,
// and if the Config is in an unexported field of a struct, where fmt cannot call its methods.
func (c Config) LogValue() slog.Value { return slog.GroupValue(c.attrs()...) }

// String returns c on one line, with secrets hidden.
func (c Config) String() string {
	var b strings.Builder
	b.WriteString("distlock.Config{")
	for i, a := range c.attrs() {
		if i > 0 {
			b.WriteString(", ")
		}
		fmt.Fprintf(&b, "%s: %v", a.Key, a.Value)
	}
	b.WriteString("}")
	return b.String()
}

// GoString returns the same text as String.
func (c Config) GoString() string { return c.String() }

// Format writes String for every verb. Otherwise verbs such as %d would print the secrets.
func (c Config) Format(f fmt.State, _ rune) {
	_, _ = f.Write([]byte(c.String())) // package fmt ignores this error too
}

// MarshalJSON returns an object with the fields that are set, with secrets hidden.
func (c Config) MarshalJSON() ([]byte, error) {
	fields := map[string]any{}
	for _, a := range c.attrs() {
		fields[a.Key] = a.Value.Any()
	}
	return json.Marshal(fields)
}
