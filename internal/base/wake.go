package base

// Wake sends a token on ch, unless the send would block. On a nil channel Wake does nothing.
//
// Give ch a capacity of 1. A busy receiver then finds the token later, and several calls merge into
// one token. The receiver must therefore check all of its work after each token.
func Wake(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
