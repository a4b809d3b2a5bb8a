package wire

import (
	"fmt"
	"testing"
)

func numbered(from, to int) []Event {
	var all []Event
	for i := from; i <= to; i++ {
		all = append(all, Event{Type: "granted", Index: uint64(i), Key: fmt.Sprint("k", i)})
	}
	return all
}

func TestMessagesOfEventsAreBounded(t *testing.T) {
	if _, err := DecodeDeliveries(EncodeDeliveries([]Delivery{{Events: numbered(1, MaxEventBatch+1)}})); err == nil {
		t.Error("a message of too many events is read")
	}
	if got, err := DecodeDeliveries(EncodeDeliveries([]Delivery{{Events: numbered(1, MaxEventBatch)}})); err != nil || len(got[0].Events) != MaxEventBatch {
		t.Errorf("DecodeDeliveries() = %v, %v, want %d events", got, err, MaxEventBatch)
	}
}
