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
	// The check takes no line of its own, so that errors have the line numbers of body. The body is
	// an argument, so that it sees none of the check's variables.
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

// These words begin the error replies of luaCheck.
const (
	// stale is followed by the key's index (from 1) and the required fence, and by inLegacyKey or
	// inFloor if that fence is not the key's own.
	stale       = "STALEFENCE "
	inLegacyKey = " legacy"
	inFloor     = " floor"
	// overtaken answers a call whose lane already has the receipt of a later call.
	overtaken = "OVERTAKEN "
)

// luaCheck removes the arguments that send appended to KEYS and ARGV, and then does this:
//
//  1. Answer a resent call from its receipt. This comes first, because a newer holder may have
//     arrived since the call ran.
//  2. Compare the fence with each key's fence, or with the slot's floor if the key has none, and
//     with the key's legacy fence. A legacy name that has a fence of its own is the user's data.
//  3. Store the fence and the time of this use, in milliseconds.
//  4. Remove up to 8 expired fences of each slot. That is more than step 3 adds, and few enough not
//     to block the server. The floor rises first, because a failed script is not rolled back.
//  5. Store a receipt, and remove up to 8 that are older than 10 minutes. A client without
//     Retention may lack the permission to remove them, which must not fail its calls.
//  6. Run the body, and add its result to the receipt. If the body fails, the receipt has none.
//
// The times of receipts are shifted below zero, where the expiry of fences does not look, in this
// release and in v0.1.0. Keys of their own would need new ACL rules.
//
// Fences are stored as text: Lua compares them exactly, but loses digits when it formats them.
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

	local legacyFences = {}
	for i = 1, n do
		local least, where = redis.call('HGET', fences[i], ':' .. KEYS[i]), ''
		if not least then least, where = redis.call('HGET', fences[i], 'floor') or '0', '` + inFloor + `' end
		legacyFences[i] = legacy[i] ~= '' and not redis.call('HGET', fences[i], ':' .. legacy[i])
			and readLegacy(legacy[i])
		local other = legacyFences[i] or elsewhere[i]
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
		raiseLegacy(legacy[i], legacyFences[i], fence)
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
	redis.call('HSET', fences[1], lane, table.concat(encode(result, {call})))
	return result`
