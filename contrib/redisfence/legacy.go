package redisfence

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/godistlock/distlock"
)

// legacyName returns the name of the Redis string in which v0.0.1 stored key's fencing token. It
// hashes to the same slot as key, unless key contains a "}" but no hash tag.
func legacyName(key string) string {
	if strings.Contains(key, "}") {
		return key + ":fence"
	}
	return "fence:{" + key + "}"
}

// legacyKey describes how a script finds the token that v0.0.1 stored for a guarded key.
type legacyKey struct {
	name      string // "" if the script must not touch the key
	declared  bool   // name is in KEYS, so Redis refuses the call if it is inaccessible
	elsewhere string // the token that a separate call read from another slot, or "0"
}

// legacyKeys returns the legacy key for each guarded key. If a legacy name is itself one of keys,
// it holds the caller's data and we leave it alone.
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

// refusesKeys reports whether Redis refused a call because of its keys: an ACL forbids one, they
// span several slots, or their slot is migrating and one of them isn't on this node.
func refusesKeys(err error) bool {
	return isReply(err, "NOPERM ") || isReply(err, "CROSSSLOT ") || isReply(err, "TRYAGAIN ") || isReply(err, "ASK ")
}

// probeLegacyKeys adjusts c after Redis refused it, so that its legacy keys only block the retry
// when they have to. It queries each key in a separate call, which Redis routes to the node that
// holds the key.
//
//   - A key that holds a token stays declared. During a slot migration, the script then only runs
//     on the node that has this key.
//   - A missing or forbidden key is no longer declared. The script still tries to read it, because
//     an ACL may allow reads, and an old process may create the key before the script runs.
//   - A key in a different Redis Cluster slot is read and raised here. This doesn't have to be
//     atomic with the script, because v0.0.1 could only use such a key in Raise, which writes no
//     data.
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

// probeScript raises the token in a legacy key, and returns the previous token or "0".
var probeScript = compile(1, luaLegacy+`
	local stored = readLegacy(KEYS[1])
	raiseLegacy(KEYS[1], stored, ARGV[1])
	return stored or '0'`)

// luaLegacy reads and raises legacy keys. An application's own key could have a legacy name, so
// readLegacy only accepts a token in the exact format that v0.0.1 wrote. It fails if the key is a
// string that it isn't allowed to read, because that string could be a higher token.
//
// raiseLegacy leaves two more kinds of number alone. One is a number with a TTL, since v0.0.1 never
// set one. The other is a number below 10^14 when the new token isn't: real tokens start at the
// microseconds since 1970, so the two can't have the same source. If an ACL forbids the write, the
// call proceeds anyway.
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
