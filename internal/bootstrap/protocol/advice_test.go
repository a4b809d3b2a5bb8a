package protocol_test

import (
	"github.com/godistlock/distlock/internal/bootstrap/advice"
	"github.com/godistlock/distlock/internal/bootstrap/protocol"
)

func init() { protocol.Describe = advice.Founding }
