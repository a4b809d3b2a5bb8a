package settings

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"

	"github.com/godistlock/distlock/internal/bootstrap/witness"
	"github.com/godistlock/distlock/internal/hostmemory"
	"github.com/godistlock/distlock/internal/input"
	"github.com/godistlock/distlock/internal/mistyped"
	"github.com/godistlock/distlock/internal/transport/discovery"
	"github.com/godistlock/distlock/internal/wire"
)

// Check adds the errors of single values to errs. It does not use the network. field returns the
// name under which the user knows a field of Config.
func Check(errs *input.Errors, c Config, field func(string) string) {
	s := &Settings{Config: c.withDefaults()}
	s.check(errs, field)
	c.checkPeers(errs, field)
}

// check is Check for all fields but Peers.
func (s *Settings) check(errs *input.Errors, field func(string) string) {
	errs.CheckLabel(field("Group"), s.Group, wire.MaxGroup)
	if s.Zone != "" {
		errs.CheckLabel(field("Zone"), s.Zone, maxZone)
	}
	if s.Name != "" {
		errs.CheckLabel(field("Name"), s.Name, wire.MaxName)
	}
	if mistake := mistyped.StrayCharacter(s.Group); mistake != "" {
		s.warn("%s %q %s; processes without that are another group", field("Group"), s.Group, mistake)
	}
	for _, label := range []struct{ field, value string }{{"Group", s.Group}, {"Zone", s.Zone}, {"Name", s.Name}} {
		if mistake := mistyped.Value(label.value); mistake != "" {
			s.warn("%s %q %s", field(label.field), label.value, mistake)
		}
	}
	if _, _, _, err := splitOwn(s.Bind); err != nil {
		errs.Invalid(field("Bind"), strconv.Quote(s.Bind), "%w", err)
	}
	if err := checkAdvertise(s.Advertise); err != nil {
		errs.Invalid(field("Advertise"), strconv.Quote(s.Advertise), "%w; name the address and port that other processes dial", err)
	}
	s.checkNumbers(errs, field)
	s.checkDataDir(errs, field("DataDir"))
	s.checkSecrets(errs, field)
}

func (c Config) checkPeers(errs *input.Errors, field func(string) string) {
	for i, list := range c.Peers {
		for _, peer := range discovery.SplitList(list) {
			if err := discovery.CheckPeer(peer); err != nil {
				errs.Invalid(fmt.Sprintf("%s[%d]", field("Peers"), i), strconv.Quote(peer), "%w; use the address or DNS name that other processes dial", err)
			}
		}
	}
}

func checkAdvertise(addr string) error {
	switch _, network, port, err := splitOwn(addr); {
	case addr == "":
		return nil
	case err != nil:
		return err
	case len(addr) > wire.MaxAddr:
		return fmt.Errorf("it has more than %d bytes", wire.MaxAddr)
	case network.IsValid(): // only the port is known yet
		return discovery.Dialable(net.JoinHostPort("host", strconv.Itoa(port)))
	}
	return discovery.Dialable(addr)
}

// checkDataDir rejects a path that would make a new directory beside the intended one, where the
// log would be lost with the container. A directory that exists stays in use.
func (s *Settings) checkDataDir(errs *input.Errors, field string) {
	const checkVolume = "check that this directory is on the intended volume"
	for dir := filepath.Clean(s.DataDir); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		name := filepath.Base(dir)
		mistake := mistyped.Directory(dir, s.DataDir)
		if mistake == "" {
			continue
		}
		if _, err := os.Stat(dir); err != nil {
			errs.Invalid(field, strconv.Quote(s.DataDir), "%q %s; correct the path, or create that directory if you mean it", name, mistake)
			return
		}
		s.warn("%s %q: %q %s; %s", field, s.DataDir, name, mistake, checkVolume)
	}
	isReported := mistyped.HasVariable(s.DataDir)
	if mistake := mistyped.Value(s.DataDir); mistake != "" && !isReported {
		s.warn("%s %q %s; %s", field, s.DataDir, mistake, checkVolume)
	}
}

func (s *Settings) checkNumbers(errs *input.Errors, field func(string) string) {
	if s.Expect < 1 || s.Expect > maxExpect {
		errs.Invalid(field("Expect"), s.Expect, "it must be from 1 to %d; leave it out for 1, or with Peers or Discover for %d", maxExpect, defaultExpect)
	}
	if s.Voters < 1 || s.Voters > 7 || s.Voters%2 == 0 {
		errs.Invalid(field("Voters"), s.Voters, "it must be 1, 3, 5 or 7, because an even number tolerates no more failures; leave it out for %d", defaultVoters)
	}
	if s.SessionTTL < minSessionTTL || s.SessionTTL > maxSessionTTL {
		errs.Invalid(field("SessionTTL"), s.SessionTTL, "it must be from %v to %v; leave it out for %v", minSessionTTL, maxSessionTTL, defaultSessionTTL)
	}
	switch w := s.WitnessTimeout; {
	case w != 0 && s.Witness == nil:
		errs.Invalid(field("WitnessTimeout"), w, "it has no effect without a Witness; set Witness, or leave it out")
	case w != 0 && (w < witness.MinTimeout || w > witness.MaxTimeout):
		errs.Invalid(field("WitnessTimeout"), w, "it must be from %v to %v; leave it out for 2 SessionTTL", witness.MinTimeout, witness.MaxTimeout)
	}
	if s.Platform != nil && s.Witness == nil {
		errs.Invalid(field("Platform"), "set", "it has no effect without a Witness; set Witness, or leave it out")
	}
	if s.JoinTimeout < 0 {
		errs.Invalid(field("JoinTimeout"), s.JoinTimeout, "a timeout cannot be negative; leave it out for %v", DefaultJoinTimeout)
	}
	if s.MaxState != 0 && s.MaxState < hostmemory.MinState {
		errs.Invalid(field("MaxState"), s.MaxState, "it counts bytes, and must be at least 1MiB; leave it out to follow the memory limit of the process")
	}
	if s.MaxPending < 1 || s.MaxPending > defaultMaxPending {
		errs.Invalid(field("MaxPending"), s.MaxPending, "it must be from 1 to %d; leave it out for %d", defaultMaxPending, defaultMaxPending)
	}
}
