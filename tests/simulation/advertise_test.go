package simulation_test

import (
	"testing"
	"time"

	"github.com/godistlock/distlock/tests/simulation/world"
)

// A manifest that serves both IP versions says [$(POD_IP)]:7950.
func TestVirtualAdvertiseMayPutAnIPv4AddressInBrackets(t *testing.T) {
	withWitness(t, func(w witnessed) {
		inBrackets := func(_ *podSet, m *world.Member) { m.Config.Advertise = "[" + m.IP + "]:7950" }
		s := w.deploy(1, withStore(w.store), inBrackets)
		w.run(time.Second, s.all()[0])
	})
}
