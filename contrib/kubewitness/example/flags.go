package main

import (
	"cmp"
	"flag"
	"log"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/godistlock/distlock"
)

// applyFlags lets flags override the environment, for manifests that pass flags. The manifests in
// examples/kubernetes pass none to this program.
func applyFlags(cfg *distlock.Config, shop, admin *http.Server, grace *time.Duration) {
	// The secret isn't a flag because any user can see flags in the process list. A trailing newline
	// is preserved for compatibility with examples/http.
	cfg.Secret = cmp.Or(os.Getenv("DISTLOCK_SECRET"), cfg.Secret)
	flag.StringVar(&cfg.Name, "name", cfg.Name, "this shop's name in the cluster (default: hostname and port)")
	flag.StringVar(&cfg.Group, "group", cmp.Or(cfg.Group, "distlock"), "name of the cluster and its Lease")
	flag.StringVar(&cfg.Zone, "zone", cfg.Zone, "this shop's zone; voters are spread across zones")
	flag.StringVar(&cfg.Bind, "bind", cfg.Bind, "TCP and UDP listen address for cluster traffic (default: port 7950)")
	flag.DurationVar(&cfg.SessionTTL, "ttl", cmp.Or(cfg.SessionTTL, 10*time.Second), "maximum time a crashed shop keeps its locks")
	flag.IntVar(&cfg.Expect, "expect", cfg.Expect, "number of shops required to bootstrap the cluster (only with peers)")
	peers := flag.String("peers", strings.Join(cfg.Peers, ","), "comma-separated addresses or DNS names of the other shops")
	flag.StringVar(&shop.Addr, "http", shop.Addr, "listen address for the shop")
	flag.StringVar(&admin.Addr, "status", admin.Addr, "listen address for /startupz, /livez, /readyz and the dashboard; keep it private")
	flag.DurationVar(grace, "grace", *grace, "time to drain in-flight requests on SIGTERM; shutdown takes up to 15s longer")
	flag.Parse()
	if flag.NArg() > 0 {
		log.Fatalf("%q is not a flag", flag.Arg(0))
	}
	if *peers != "" {
		cfg.Peers = []string{*peers}
	}
}

// keepPeersOfFlags clears Configure's default peers if the manifest sets a bind address but no
// peers. Such a manifest has no headless Service, so the first startup would hang waiting for it.
func keepPeersOfFlags(cfg *distlock.Config) {
	setsAddress := flag.Lookup("bind").DefValue != "" // from the environment
	flag.Visit(func(f *flag.Flag) { setsAddress = setsAddress || f.Name == "bind" })
	if setsAddress && flag.Lookup("peers").Value.String() == "" {
		cfg.Peers = nil
	}
}
