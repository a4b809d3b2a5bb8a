package redisfence

import (
	"crypto/rand"
	"strconv"
	"sync"
)

// ticket identifies a call, so that Redis runs it once however many copies arrive.
//
// A lane carries one call at a time, like a client session in section 6.3 of the Raft dissertation.
// Redis keeps one receipt for each lane: the number, nonce and result of its latest call. The next
// call replaces the receipt, and a late copy of an earlier call has a smaller number. So the memory
// depends on how many calls overlap, and not on how many are made.
type ticket struct {
	lane   string // the receipt's field in the slot's hash, or "" if the call needs no receipt
	number uint64
	nonce  string // tells apart the calls of processes that were cloned with their lanes
}

// lanePool issues tickets. Each slot has its own lanes, so that calls for different slots do not
// add to each other's receipts.
type lanePool struct {
	mu    sync.Mutex // guards all fields
	idle  map[uint16][]string
	calls uint64
}

// lanes is shared by all clients, because a program may call New for each request.
var lanes lanePool

// take returns a ticket for a lane that no other call uses.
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

// release lets a later call use the lane of t.
func (p *lanePool) release(slot uint16, t ticket) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.idle == nil {
		p.idle = map[uint16][]string{}
	}
	p.idle[slot] = append(p.idle[slot], t.lane)
}

// forget drops the idle lanes, because another process uses them too.
func (p *lanePool) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = nil
}

func (t ticket) args() []any { return []any{t.lane, strconv.FormatUint(t.number, 10), t.nonce} }

// luaResults converts a body's result to text and back. cjson loses digits, and miniredis, with
// which users test, has no cmsgpack.
//
// A string is "s", its length, ":" and its bytes; a number is the same with "n". A table is its
// keys and values between "{" and "}". "t" is true and "-" is nil. "f" is false, or another value
// that Redis returns as a null, such as cjson.null.
const luaResults = `
	local function encode(value, out)
		local kind = type(value)
		if kind == 'table' then
			out[#out + 1] = '{'
			for k, v in pairs(value) do encode(v, encode(k, out)) end
			out[#out + 1] = '}'
		elseif kind == 'string' or kind == 'number' then
			local text = kind == 'number' and string.format('%.17g', value) or value
			out[#out + 1] = kind:sub(1, 1) .. #text .. ':' .. text
		else
			out[#out + 1] = value == true and 't' or value == nil and '-' or 'f'
		end
		return out
	end

	local function decode(text, at)
		local kind = text:sub(at, at)
		if kind == '{' then
			local value, k, v = {}
			at = at + 1
			while text:sub(at, at) ~= '}' do
				k, at = decode(text, at)
				v, at = decode(text, at)
				if k ~= nil then value[k] = v end
			end
			return value, at + 1
		elseif kind == 's' or kind == 'n' then
			local colon = text:find(':', at, true)
			local last = colon + tonumber(text:sub(at + 1, colon - 1))
			local value = text:sub(colon + 1, last)
			return kind == 'n' and tonumber(value) or value, last + 1
		elseif kind == '' then
			error('the receipt of this call is damaged', 0)
		end
		return ({t = true, f = false})[kind], at + 1
	end`
