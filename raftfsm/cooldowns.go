package raftfsm

// CooldownOf returns for how many ms key would stay blocked if the grant with the given token were
// lost. It returns 0 if there is no such grant, or if it has no cooldown.
func (v *View) CooldownOf(key string, fence uint64) (ms int64) {
	if l, found := v.s.locks.Get(&lock{key: key}); found {
		v.s.eachHolderFrom(l, fence, func(h *request) bool {
			if h.state == granted && h.fence == fence && h.extras != nil {
				ms = h.extras.cooldown
			}
			return false
		})
	}
	return ms
}

// CooldownLeft returns in about how many ms the last of key's running cooldowns ends, or 0 if it
// has none.
func (v *View) CooldownLeft(key string) (ms int64) {
	if l, found := v.s.locks.Get(&lock{key: key}); found {
		v.s.eachHolderFrom(l, fenceEnd, func(h *request) bool {
			if h.state == cooling {
				ms = max(ms, h.extras.timer.left(v.s.elapsed))
			}
			return true
		})
	}
	return ms
}
