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
	// The secret is not a flag, because the process list shows flags to every user. It keeps a final
	// line end, because the shops of examples/http do that.
	cfg.Secret = cmp.Or(os.Getenv("DISTLOCK_SECRET"), cfg.Secret)
	flag.StringVar(&cfg.Name, "name", cfg.Name, "this shop's name in the cluster (default: host name and port)")
	flag.StringVar(&cfg.Group, "group", cmp.Or(cfg.Group, "distlock"), "the name of the cluster and of its Lease")
	flag.StringVar(&cfg.Zone, "zone", cfg.Zone, "this shop's zone; the voters spread over the zones")
	flag.StringVar(&cfg.Bind, "bind", cfg.Bind, "the locks' address, TCP and UDP (default: port 7950)")
	flag.DurationVar(&cfg.SessionTTL, "ttl", cmp.Or(cfg.SessionTTL, 10*time.Second), "how long the locks of a dead shop stay held")
	flag.IntVar(&cfg.Expect, "expect", cfg.Expect, "only with peers: shops that must find each other before the first cluster forms")
	peers := flag.String("peers", strings.Join(cfg.Peers, ","), "comma-separated addresses or DNS names of the other shops")
	flag.StringVar(&shop.Addr, "http", shop.Addr, "the shop's address")
	flag.StringVar(&admin.Addr, "status", admin.Addr, "the address of /startupz, /livez, /readyz and the dashboard, which customers must not reach")
	flag.DurationVar(grace, "grace", *grace, "the time for requests that run at SIGTERM; stopping takes up to 15s more")
	flag.Parse()
	if flag.NArg() > 0 {
		log.Fatalf("%q is not a flag", flag.Arg(0))
	}
	if *peers != "" {
		cfg.Peers = []string{*peers}
	}
}

// keepPeersOfFlags undoes the default of Configure for a manifest that sets the address and names
// no peers. Such a manifest has no headless Service, and a first start would wait for one.
func keepPeersOfFlags(cfg *distlock.Config) {
	setsAddress := flag.Lookup("bind").DefValue != "" // from the environment
	flag.Visit(func(f *flag.Flag) { setsAddress = setsAddress || f.Name == "bind" })
	if setsAddress && flag.Lookup("peers").Value.String() == "" {
		cfg.Peers = nil
	}
}
