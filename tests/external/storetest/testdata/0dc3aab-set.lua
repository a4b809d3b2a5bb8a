-- The script of redisfence's Set in release 0dc3aab. Never change it.
do
	local retention = tonumber(table.remove(ARGV))
	local fence, n, fences, used = table.remove(ARGV), 1, {}, {}
	for i = n, 1, -1 do
		used[i] = table.remove(KEYS)
		fences[i] = table.remove(KEYS)
	end

	for i = 1, n do
		local least = redis.call('HGET', fences[i], ':' .. KEYS[i])
			or redis.call('HGET', fences[i], 'floor')
		if least and tonumber(least) > tonumber(fence) then
			return {err = 'STALEFENCE ' .. i .. ' ' .. least}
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
end
return redis.call('SET', KEYS[1], ARGV[1])
