package redisfence

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/godistlock/distlock"
)

// legacyName returns the name of the string in which release v0.0.1 stores the fence of key. It is
// in the slot of key, unless key has a "}" and no hash tag.
func legacyName(key string) string {
	if strings.Contains(key, "}") {
		return key + ":fence"
	}
	return "fence:{" + key + "}"
}

// legacyKey says how a script finds the fence that release v0.0.1 stored for a guarded key.
type legacyKey struct {
	name      string // "" if the script must not touch the key
	declared  bool   // name is in KEYS, so Redis refuses the call unless the script can reach it
	elsewhere string // the fence that a separate call found in another slot, or "0"
}

// legacyKeys returns the legacy key of each guarded key. A name among keys is the caller's data.
func legacyKeys(keys []string, guarded int) []legacyKey {
	legacy := make([]legacyKey, guarded)
	for i, key := range keys[:guarded] {
		legacy[i].elsewhere = "0"
		if name := legacyName(key); !slices.Contains(keys, name) {
			legacy[i].name, legacy[i].declared = name, true
		}
	}
	return legacy
}

// refusesKeys reports whether Redis has refused a call because of its keys: an ACL forbids one, or
// they are in several slots, or their slot migrates and one of them is not on the node.
func refusesKeys(err error) bool {
	return isReply(err, "NOPERM ") || isReply(err, "CROSSSLOT ") || isReply(err, "TRYAGAIN ") || isReply(err, "ASK ")
}

// probeLegacyKeys changes c after the refusal, so that its legacy keys stop it only if they must.
// It asks for each key in a call of its own, which Redis routes to the node that has the key.
//
//   - A key with a fence stays declared. During a migration the script then runs only beside it.
//   - A key that is missing or forbidden is not declared. The script still tries to read it: an
//     ACL may allow that much, and an old process may create the key before the script runs.
//   - A key in another slot of a Redis Cluster is read and raised here. That need not be atomic:
//     release v0.0.1 could use such a key only in Raise, which writes no data.
func (r *Redis) probeLegacyKeys(ctx context.Context, c *call, refusal error) error {
	for i := range c.legacy {
		key := &c.legacy[i]
		if key.name == "" {
			continue
		}
		apart := isReply(refusal, "CROSSSLOT ") && slot(key.name) != slot(c.keys[i])
		var raiseTo distlock.Fence
		if apart {
			raiseTo = c.fence
		}
		answer, err := r.run(ctx, probeScript, []string{key.name}, []any{decimal(raiseTo)})
		switch {
		case isReply(err, "NOPERM "):
			key.declared = false
		case err != nil:
			return fmt.Errorf("legacy key %q: %w", key.name, err)
		case apart:
			*key = legacyKey{elsewhere: fmt.Sprint(answer)}
		default:
			key.declared = answer != "0"
		}
	}
	return nil
}

// probeScript raises a legacy key and returns the fence that it had, or "0".
var probeScript = compile(1, luaLegacy+`
	local stored = readLegacy(KEYS[1])
	raiseLegacy(KEYS[1], stored, ARGV[1])
	return stored or '0'`)

// luaLegacy reads and raises legacy keys. A user's own key can have such a name, so readLegacy
// accepts only a fence in the form that v0.0.1 wrote. It fails if it sees a string that it may not
// read, because the string can be a greater fence.
//
// raiseLegacy also spares two kinds of numbers. Release v0.0.1 sets no TTL. And the fences of
// grants start at the microseconds since 1970, so a number below 10^14 does not come from the same
// source as a fence above it. If an ACL forbids the write, the call goes on.
const luaLegacy = `
	local function readLegacy(name)
		local text = redis.pcall('GET', name)
		if type(text) == 'string' then
			return #text <= 16 and text:match('^[1-9][0-9]*$') and tonumber(text) < 2^53 and text
		elseif text and redis.pcall('TYPE', name).ok == 'string' then
			error('the legacy key ' .. name .. ' can hold a fence, but GET fails: ' .. text.err, 0)
		end
		return false
	end

	local function raiseLegacy(name, stored, fence)
		local from, to = tonumber(stored or fence), tonumber(fence)
		if from < to and (from >= 10^14 or to < 10^14) then
			local ttl = redis.pcall('PTTL', name)
			if type(ttl) ~= 'number' or ttl < 0 then redis.pcall('SET', name, fence) end
		end
	end`
