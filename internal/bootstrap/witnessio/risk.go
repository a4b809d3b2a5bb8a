package witnessio

// Risk returns the setting with which the Store can lose writes, as its latest write has reported
// it, or "".
func (c *Client) Risk() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.risk
}

// noteRisk warns only of a new risk, because each beat reports it again.
func (c *Client) noteRisk(risk string) {
	c.mu.Lock()
	isNew := risk != "" && risk != c.risk
	c.risk = risk
	c.mu.Unlock()
	if isNew && c.Logger != nil {
		c.Logger.Warn("a failover of the witness's database can give a lock two holders", "reason", risk)
	}
}
