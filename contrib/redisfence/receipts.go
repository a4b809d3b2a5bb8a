package redisfence

import (
	"crypto/rand"
	"strconv"
	"sync"
)

// ticket identifies a call, so that Redis executes it only once no matter how often it is resent.
//
// A lane carries one call at a time, like a client session in section 6.3 of the Raft dissertation.
// Redis keeps one receipt per lane, holding the number, nonce and result of the lane's latest call.
// The next call overwrites the receipt, and a delayed duplicate of an earlier call is recognized by
// its lower number. Memory use therefore depends on the number of concurrent calls rather than the
// total.
type ticket struct {
	lane   string // the receipt's field in the slot's hash, or "" if the call needs no receipt
	number uint64
	nonce  string // distinguishes calls from cloned processes, which inherit the same lanes
}

// lanePool issues tickets. Each slot has its own lanes, so that concurrent calls to other slots
// don't increase the number of receipts that a slot stores.
type lanePool struct {
	mu    sync.Mutex // guards all fields
	idle  map[uint16][]string
	calls uint64
}

// lanes is shared by all clients, because a program may call New for each request.
var lanes lanePool

// take returns a ticket on a lane that no other call is using.
func (p *lanePool) take(slot uint16) ticket {
	t := ticket{nonce: rand.Text()}
	t.lane = "call:" + t.nonce
	p.mu.Lock()
	defer p.mu.Unlock()
	if idle := p.idle[slot]; len(idle) > 0 {
		t.lane, p.idle[slot] = idle[len(idle)-1], idle[:len(idle)-1]
	}
	p.calls++
	t.number = p.calls
	return t
}

// release returns t's lane to the pool.
func (p *lanePool) release(slot uint16, t ticket) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.idle == nil {
		p.idle = map[uint16][]string{}
	}
	p.idle[slot] = append(p.idle[slot], t.lane)
}

// forget discards the idle lanes. It is called when we find that a clone of this process is using
// the same ones.
func (p *lanePool) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = nil
}

func (t ticket) args() []any { return []any{t.lane, strconv.FormatUint(t.number, 10), t.nonce} }

// luaResults serializes a script body's result for the receipt. We need our own format because
// cjson loses precision, and miniredis, which users test with, lacks cmsgpack.
//
// A string is encoded as "s", its length, ":" and its bytes, and a number as "n", its digits and
// ":". A table is its values between "{" and "}". Each is preceded by "k" and its key, unless the
// key is the next index of a list. "t" is true and "-" is nil. "f" is false, or any other value
// that Redis returns as null, such as cjson.null. Only a resend of the same call decodes a result,
// so releases needn't agree on this format.
//
// Redis serves nobody else while encode runs, and most of its time would go into formatting numbers
// and creating strings. So it leaves out list indexes, and formats each string length only once.
const luaResults = `
	local function encode(prefix, result)
		local out, n, headers = {prefix}, 1, {}
		local function add(value)
			local kind = type(value)
			n = n + 1
			if kind == 'string' then
				local length = #value
				if not headers[length] then headers[length] = 's' .. length .. ':' end
				out[n] = headers[length]
				n = n + 1
				out[n] = value
			elseif kind == 'number' then
				out[n] = string.format('n%.17g:', value)
			elseif kind == 'table' then
				out[n] = '{'
				local index = 1
				for k, v in pairs(value) do
					if k == index then
						index = index + 1
					else
						n = n + 1
						out[n] = 'k'
						add(k)
					end
					add(v)
				end
				n = n + 1
				out[n] = '}'
			else
				out[n] = value == true and 't' or value == nil and '-' or 'f'
			end
		end
		add(result)
		return table.concat(out)
	end

	local function decode(text, at)
		local kind = text:sub(at, at)
		if kind == '{' then
			local value, index, k, v = {}, 1
			at = at + 1
			while text:sub(at, at) ~= '}' do
				if text:sub(at, at) == 'k' then
					k, at = decode(text, at + 1)
				else
					k = index
					index = index + 1
				end
				v, at = decode(text, at)
				if k ~= nil then value[k] = v end
			end
			return value, at + 1
		elseif kind == 's' or kind == 'n' then
			local colon = text:find(':', at, true)
			local number = tonumber(text:sub(at + 1, colon - 1))
			if kind == 'n' then return number, colon + 1 end
			return text:sub(colon + 1, colon + number), colon + number + 1
		elseif kind == '' then
			error('the receipt of this call is damaged', 0)
		end
		return ({t = true, f = false})[kind], at + 1
	end`
