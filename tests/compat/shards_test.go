package compat

import "testing"

// The client sees the leader's process join and leave two jobs, whichever of them runs the release.
func TestShardsMoveBetweenBuilds(t *testing.T) {
	mixedWithLatest(t, func(t *testing.T, release *tree) {
		for _, builds := range []struct{ voters, client *tree }{{release, working}, {working, release}} {
			voters, client := startWithClient(t, builds.voters, builds.client)
			client.call("shards", "key=a&key=b", nil)
			client.awaitShards(4)
			voters[0].call("shards", "key=a&key=b", nil)
			voters[0].awaitShards(2)
			voters[0].call("stopjobs", "", nil)
			client.awaitShards(4)
		}
	})
}

// startWithClient starts three voters, of which the first one leads, and a client.
func startWithClient(t *testing.T, ofVoters, ofClient *tree) (voters []*member, client *member) {
	members := newMembers(t, "member-", 4, setup{})
	client = members[3]
	client.args = append(client.args, "-novote")
	start(t, ofVoters, members[:3]...)
	start(t, ofClient, client)
	return leaderFirst(members[:3]), client
}

// awaitShards waits until m runs so many shards of the jobs a and b.
func (m *member) awaitShards(want int) {
	m.t.Helper()
	m.await("its shards", func() bool {
		held := 0
		for _, shard := range []string{"a/0", "a/1", "b/0", "b/1"} {
			var locks []struct{ Holders []struct{ Member string } }
			m.call("locks", "prefix="+shard, &locks)
			for _, l := range locks {
				if len(l.Holders) == 1 && l.Holders[0].Member == m.name {
					held++
				}
			}
		}
		return held == want
	})
}
