package redisfence

import (
	"crypto/fips140"
	"crypto/sha1"
	"encoding/hex"
	"fmt"
	"strings"
)

// Script is a Lua script guarded by a fencing token check. Create it once and reuse it.
type Script struct {
	source  string
	sha     string // "" in FIPS 140 mode, which may forbid SHA-1
	guarded int
}

// NewScript returns a script that runs body only if every key in keys[:guarded] admits the fencing
// token. The remaining keys are not checked. The body sees KEYS and ARGV exactly as passed to Run,
// and must not start with a shebang (#!lua).
//
// Redis has no rollback, so if the body fails, its earlier writes and the new tokens persist.
func NewScript(guarded int, body string) *Script {
	// We collapse the check onto the body's first line, so that line numbers in errors match body. The
	// body is passed as a function argument, so that it can't see the check's variables.
	check := fmt.Sprintf(luaCheck, guarded)
	check = strings.Join(strings.Fields(luaLegacy+luaResults+check), " ")
	return compile(guarded, "return (function(body) "+check+" end)(function() "+body+"\nend)")
}

func compile(guarded int, source string) *Script {
	if fips140.Enabled() {
		return &Script{source: source, guarded: guarded}
	}
	sum := sha1.Sum([]byte(source))
	return &Script{source: source, sha: hex.EncodeToString(sum[:]), guarded: guarded}
}

var (
	raiseScript = NewScript(1, `return 1`)
	setScript   = NewScript(1, `return redis.call('SET', KEYS[1], ARGV[1])`)
)

// Prefixes and suffixes of luaCheck's error replies.
const (
	// stale is followed by the key's 1-based index and the minimum acceptable token. If that token
	// isn't the key's own, inLegacyKey or inFloor is appended.
	stale       = "STALEFENCE "
	inLegacyKey = " legacy"
	inFloor     = " floor"
	// overtaken is the reply to a call whose lane already holds a later call's receipt.
	overtaken = "OVERTAKEN "
)

// luaCheck is the guard that wraps every script. It pops the arguments that send appended to KEYS
// and ARGV, and then does the following:
//
//  1. Reply to a resent call from its receipt. This comes first, because a newer holder may have
//     arrived since the call ran.
//  2. Compare the token with each key's token (or the slot's floor, if the key has none) and with
//     the key's legacy token. A legacy name that has a token of its own is application data.
//  3. Store the token and the current time, in milliseconds.
//  4. Prune up to 8 expired tokens per slot. That is more than step 3 adds, but few enough not to
//     block the server.
//  5. Store a receipt, and prune up to 8 that are older than 10 minutes. A client without
//     Retention may not be allowed to delete them, and that must not fail its calls.
//  6. Run the body and add its result to the receipt. If the body fails, no result is stored.
//
// Invariant: the lowest token that a key accepts never decreases. Step 4 raises the floor before it
// deletes a token, because Redis doesn't roll back a failed script. In the other order, a failure
// in between would let a stale holder write.
//
// Receipts share the tokens' sorted set, because separate keys would need new ACL rules. Their
// timestamps are shifted below zero, a range that token pruning ignores both here and in v0.1.0.
//
// Tokens are stored as strings, because Lua compares them exactly but loses digits when it formats
// them.
const luaCheck = `
	local function pop() return table.remove(ARGV) end
	local nonce = pop()
	local number = pop()
	local lane = pop()
	local retention = tonumber(pop())
	local fence = pop()
	for _ = 1, tonumber(pop()) do table.remove(KEYS) end
	local n, fences, used, legacy, elsewhere = %d, {}, {}, {}, {}
	for i = n, 1, -1 do
		elsewhere[i] = pop()
		legacy[i] = pop()
		used[i] = table.remove(KEYS)
		fences[i] = table.remove(KEYS)
	end

	local call = number .. ' ' .. nonce .. ' '
	local receipt = lane ~= '' and redis.call('HGET', fences[1], lane)
	if receipt == call then
		return {err = 'ERR the script has failed, and the reply with its error was lost'}
	elseif receipt and receipt:sub(1, #call) == call then
		return (decode(receipt, #call + 1))
	elseif receipt and tonumber(receipt:match('^[0-9]+')) >= tonumber(number) then
		return {err = '` + overtaken + `by a later call'}
	end

	for i = 1, n do
		local least, where = redis.call('HGET', fences[i], ':' .. KEYS[i]), ''
		if not least then least, where = redis.call('HGET', fences[i], 'floor') or '0', '` + inFloor + `' end
		local other = legacy[i] ~= '' and not redis.call('HGET', fences[i], ':' .. legacy[i])
			and readLegacy(legacy[i]) or elsewhere[i]
		if tonumber(other) > tonumber(least) then least, where = other, '` + inLegacyKey + `' end
		if tonumber(least) > tonumber(fence) then
			return {err = '` + stale + `' .. i .. ' ' .. least .. where}
		end
	end

	local time = redis.call('TIME')
	local now = time[1] * 1000 + math.floor(time[2] / 1000)
	for i = 1, n do
		redis.call('HSET', fences[i], ':' .. KEYS[i], fence)
		redis.call('ZADD', used[i], now, ':' .. KEYS[i])
	end

	for i = 1, retention > 0 and n or 0 do
		local expired = redis.call('ZRANGEBYSCORE', used[i], 0, now - retention, 'LIMIT', 0, 8)
		for _, field in ipairs(expired) do
			local old = redis.call('HMGET', fences[i], field, 'floor')
			if tonumber(old[1] or 0) > tonumber(old[2] or 0) then
				redis.call('HSET', fences[i], 'floor', old[1])
			end
			redis.call('HDEL', fences[i], field)
			redis.call('ZREM', used[i], field)
		end
	end

	if lane == '' then return body() end
	local shifted = now - 2^52
	redis.call('ZADD', used[1], shifted, lane)
	redis.call('HSET', fences[1], lane, call)
	for _, field in ipairs(redis.pcall('ZRANGEBYSCORE', used[1], '-inf', shifted - 600000, 'LIMIT', 0, 8)) do
		if type(redis.pcall('HDEL', fences[1], field)) == 'number' then redis.pcall('ZREM', used[1], field) end
	end

	local result = body()
	redis.call('HSET', fences[1], lane, encode(call, result))
	return result`
