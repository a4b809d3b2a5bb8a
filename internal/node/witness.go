package node

import "github.com/godistlock/distlock/internal/bootstrap/witness"

// WitnessStatus returns what this process knows of its witness. It does not block.
func (n *Node) WitnessStatus() witness.Status { return witness.Status{} }
