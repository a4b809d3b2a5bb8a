//go:build long && linux

package main

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/godistlock/distlock"
	"github.com/godistlock/distlock/distlocktest"
)

func TestLongRejectedRunFailsSoon(t *testing.T) {
	for setting, want := range map[string]string{
		"DISTLOCK_GROUP=other": "Group", "DISTLOCK_SECRET=" + strings.Repeat("Qz7m", 8): "Secret", "DISTLOCK_SECRET=": "Secret",
	} {
		// The name becomes part of a path.
		t.Run(strings.TrimPrefix(setting, "DISTLOCK_"), func(t *testing.T) {
			m := newMachine(t)
			m.env = append(m.env, setting)
			began := time.Now()
			if m.run("k", "true").ends(exitSettings, want); time.Since(began) > defaultJoinTimeout/2 {
				t.Errorf("run has failed after %v", time.Since(began))
			}
		})
	}
}

// join starts another cluster of one process, and returns its address.
func (m *machine) join(cfg distlock.Config) string {
	cfg.Bind, cfg.Expect = "127.0.0.1:0", 1
	c, err := distlock.Join(cfg)
	must(m.T, err)
	m.Cleanup(func() { c.Close() })
	return c.Status().Addr
}

func TestLongRunIgnoresOnePeerThatRejectsIt(t *testing.T) {
	m := newMachine(t)
	m.env = append(m.env, "DISTLOCK_PEERS="+m.join(distlock.Config{Group: "other", Insecure: true})+","+m.service.Status().Addr)
	m.run("k", "echo", "ran").ends(0, "ran")
}

func TestLongRunCannotJoinALoneServiceWithoutASecret(t *testing.T) {
	m := newMachine(t)
	m.env = append(m.env, "DISTLOCK_SECRET=", "DISTLOCK_PEERS="+m.join(distlock.Config{}))
	m.run("k", "true").ends(exitSettings, "the service needs the same setting")
	m.env = append(m.env, "DISTLOCK_INSECURE=true")
	m.run("k", "true").ends(exitSettings, "the service needs the same setting")
}

// The help promises this.
func TestLongRunJoinsAClusterThatHasOnlyAWitness(t *testing.T) {
	m := newMachine(t)
	addr := m.join(distlock.Config{Group: "distlock", Witness: distlocktest.NewWitness(), Insecure: true, SessionTTL: sessionTTL})
	m.env = slices.Concat(m.env, []string{"DISTLOCK_SECRET=", "DISTLOCK_INSECURE=true", "DISTLOCK_PEERS="})
	m.run("k", "true").ends(exitSettings, "witness")
	m.env = append(m.env, "DISTLOCK_PEERS="+addr)
	m.run("k", "echo", "ran").ends(0, "ran")
}
