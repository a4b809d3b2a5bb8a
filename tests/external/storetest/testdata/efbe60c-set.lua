-- The script of redisfence's Set in release efbe60c. Never change it.
do
	local fence, stored, n = table.remove(ARGV), {}, 1
	for i = 1, n do
		stored[i] = redis.call('GET', KEYS[#KEYS - n + i])
		if stored[i] and tonumber(stored[i]) > tonumber(fence) then return {err = 'STALEFENCE ' .. i .. ' ' .. stored[i]} end
	end
	for i = n, 1, -1 do
		local key = table.remove(KEYS)
		if stored[i] ~= fence then redis.call('SET', key, fence) end
	end
end
return redis.call('SET', KEYS[1], ARGV[1])
