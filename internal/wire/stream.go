package wire

// A watch stream is a connection that multiplexes all of one process's watches. CallSubscribe adds
// a watch, and MsgUnsubscribe cancels it. On a stream, the body of MsgEvents is a list of Delivery.

// SubscribeCall is the body of a CallSubscribe.
type SubscribeCall struct {
	ID uint64 // identifies the watch within its stream
	// Keys selects either all events under a prefix, or only the events that change one key's list of
	// holders.
	Keys Selection
}

// Encode encodes c.
func (c SubscribeCall) Encode() []byte {
	w := NewWriter()
	w.Uint(c.ID)
	w.String(c.Keys.Key)
	w.Bool(c.Keys.Prefix)
	return w.Bytes()
}

// DecodeSubscribeCall decodes the body of a CallSubscribe.
func DecodeSubscribeCall(body []byte) (SubscribeCall, error) {
	r := NewReader(body)
	c := SubscribeCall{ID: r.Uint(), Keys: Selection{Key: r.String(MaxKey), Prefix: r.Bool()}}
	return c, r.End()
}

// Delivery is a batch of events for one watch on a stream.
type Delivery struct {
	ID     uint64
	Events []Event
}

// EncodeDeliveries encodes the body of a MsgEvents on a stream.
func EncodeDeliveries(all []Delivery) []byte {
	w := NewWriter()
	w.Array(len(all))
	for _, d := range all {
		w.Array(2)
		w.Uint(d.ID)
		writeEvents(w, d.Events)
	}
	return w.Bytes()
}

// DecodeDeliveries decodes the body of a MsgEvents on a stream.
func DecodeDeliveries(body []byte) (all []Delivery, _ error) {
	r := NewReader(body)
	for range r.Array(MaxEventBatch) {
		f := r.Fields("delivery", 2)
		d := Delivery{ID: r.Uint(), Events: readEvents(r)}
		f.End()
		if r.Err() != nil {
			return nil, r.Err()
		}
		all = append(all, d)
	}
	return all, r.End()
}
